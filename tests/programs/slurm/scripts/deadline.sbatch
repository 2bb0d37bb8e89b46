#!/bin/bash
# $ sbatch -WQ deadline.sbatch; echo $?
#SBATCH --time=0:20
#SBATCH --signal=B:USR1@40
#SBATCH -o deadline.out -e /dev/null
trap 'echo saving' USR1
trap 'echo stopped; trap - TERM; kill $$' TERM
while true; do
  sleep 1 &
  wait
done
