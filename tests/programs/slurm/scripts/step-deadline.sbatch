#!/bin/bash
# $ sbatch -WQ step-deadline.sbatch; echo $?
# $ grep -o 'JOB [0-9]* ON .*' errors | sed -E 's/JOB [0-9]+ ON \S+|AT \S+//g'; rm errors
#SBATCH --time=1 --signal=USR1@20 -o /dev/null -e errors
trap 'echo the script was warned >>signals' USR1
srun bash -c 'trap "echo warned >>signals" USR1; trap "echo stopped >>signals; exit" TERM
  while :; do sleep 1 & wait; done'
