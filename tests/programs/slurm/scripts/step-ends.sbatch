#!/bin/bash
# $ sbatch -WQ step-ends.sbatch; echo $?
#SBATCH -n 2 -o ends.out -e /dev/null
two() { srun "${@:3}" bash -c "if ((SLURM_PROCID)); then $2; else $1; fi"; echo "$*: $?"; }
two 'exit 3' 'exit 5'
two 'exit 3' 'sleep 1; echo goes on'
two 'kill -KILL $$' 'exit 0'
two 'kill -KILL $$' 'exit 200'
two 'sleep 1; exit 3' 'exec sleep 100' --kill-on-bad-exit
two 'exit 0' 'exec sleep 100' --wait=1
srun -n1 no-such-program; echo "missing: $?"
srun -n1 ./common.sh; echo "not executable: $?"
srun -n3 true; echo "too many: $?"
srun -N2 true; echo "too wide: $?"
srun -n1 sh -c 'exit 4' 2>&1 | sed "s/$SLURMD_NODENAME/NODE/"
srun sh -c 'exit 6'
