#!/bin/bash
# $ job=$(sbatch --parsable --wait --array=1-7:3,20%2 array.sbatch); echo $?
# $ for file in logs/sweep-$job-*; do mv $file ${file/-$job-/-}; done
# $ sort -u numbers | wc -l; rm numbers
#SBATCH --job-name=sweep
#SBATCH --array=0-99
#SBATCH -o logs/%x-%A-%3a.out
#SBATCH -e logs/%x-%A-%a.err
. ./common.sh
variables
echo "task $SLURM_ARRAY_TASK_ID" >&2
echo "$SLURM_JOB_ID" >>numbers
exit $((SLURM_ARRAY_TASK_ID * 2 % 10))
