#!/bin/bash
# $ sbatch -Q singleton.sbatch first; sbatch -Q singleton.sbatch second
# $ sed -i 's/^echo /echo edited /' singleton.sbatch
# $ sbatch -WQ -J other --wrap 'echo wrapped $SLURM_JOB_NAME >>order; touch go' -o /dev/null
# $ sbatch -WQ <singleton.sbatch; echo $?
#SBATCH -J chain --dependency=singleton -o /dev/null
until [[ -e go ]]; do sleep 0.2; done
echo "${1-third} begins" >>order
sleep 1
echo "${1-third} ends" >>order
