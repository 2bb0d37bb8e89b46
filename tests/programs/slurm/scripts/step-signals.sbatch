#!/bin/bash
# $ sbatch -WQ step-signals.sbatch; echo $?
#SBATCH -o signals.out -e /dev/null
trap 'echo the script got USR1' USR1
start() {
  srun bash -c 'for s in USR1 USR2 TERM HUP; do trap "echo the task got $s; exit 9" $s; done
    : >up; while :; do sleep 0.1; done' &
  until rm up; do sleep 0.5; done
}
for signal in USR1 USR2 TERM HUP; do
  start; kill -$signal $!; wait $!; echo "$signal to srun: $?"
done
start; scancel --signal=USR1 "$SLURM_JOB_ID"; wait $!; echo "scancel --signal: $?"
start; scancel --batch --signal=USR1 "$SLURM_JOB_ID"; sleep 2
scancel "$SLURM_JOB_ID.5"; wait $!; echo "scancel of the step: $?"
scontrol show hostnames 'gpu[08-10],a[1-2]b[3,5]' | xargs
