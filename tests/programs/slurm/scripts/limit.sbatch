#!/bin/bash
# $ job=$(sbatch --parsable --wait limit.sbatch); echo $?
# $ for file in slurm-${job}_*.out; do mv $file ${file/$job/JOB}; done
#SBATCH -a 0-2%1
mkdir busy || exit 9
sleep 1
echo "alone in $SLURM_ARRAY_TASK_ID of $SLURM_ARRAY_TASK_COUNT"
rmdir busy
