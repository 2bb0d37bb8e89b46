# Prints Slurm's variables. Those that depend on the cluster are printed as what they must equal.
variables() {
  local unset='CLUSTER_NAME|CONF|EXPORT_ENV|GET_USER_ENV|JOB_QOS|NODE_ALIASES|PRIO_PROCESS|TOPOLOGY_.*|WORKING_CLUSTER'
  unset+='|.*_PORT|.*_PACK_GROUP_0'
  unset+='|TRES_PER_TASK' # Only newer versions of Slurm set it. unit/slurm/test_reading.py checks our values.
  [[ ${1-} == with-partition ]] || unset+='|JOB_PARTITION'
  env | grep -E '^(SLURM|ENVIRONMENT=|HOSTNAME=)' | grep -vE "^SLURM_($unset)=" | LC_ALL=C sort | sed -E "
    s/^(SLURM_JOB_?ID)=$SLURM_JOB_ID\$/\1=(the job)/
    s/^(SLURM_ARRAY_JOB_ID|SLURM_JOB_GPUS)=[0-9,]+\$/\1=(numbers)/
    s/^(SLURM_TASK_PID)=$$\$/\1=(the script)/
    s/^(SLURM_JOB_USER|SLURM_JOB_UID|SLURM_JOB_GID)=($(id -un)|$(id -u)|$(id -g))\$/\1=(the account)/
    s/^(.*(NODELIST|NODENAME|HOST|HOSTNAME))=($(hostname)|$(hostname -s))\$/\1=(the host)/
    s|=$TOP|=(the folder)|"
}
