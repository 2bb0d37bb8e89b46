executor: cluster-generic
cluster-generic-submit-cmd: >-
  zlayerd sbatch --parsable --job-name={rule} --output=logs/%x-%j.out
  --cpus-per-task={threads} --mem={resources.mem_mb} --time={resources.runtime}
cluster-generic-status-cmd: profile/status.sh
cluster-generic-cancel-cmd: profile/cancel.sh
default-resources: [mem_mb=200, runtime=60]
jobs: 100
