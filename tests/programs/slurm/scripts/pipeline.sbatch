#!/bin/bash
# $ good=$(sbatch --parsable pipeline.sbatch good 0)
# $ bad=$(sbatch --parsable -d afterok:$good pipeline.sbatch bad 3)
# $ never=$(sbatch --parsable -d afterok:$good:$bad pipeline.sbatch never 0)
# $ mend=$(sbatch --parsable --dependency=afternotok:$bad,afterok:$good pipeline.sbatch mend 0)
# $ last=$(sbatch --parsable -d $mend pipeline.sbatch last 1)
# $ touch go; sbatch -WQ -d afterany:$last:$never pipeline.sbatch report 0; echo $?
#SBATCH -o /dev/null
until [[ -e go ]]; do sleep 0.2; done
echo "$1" >>order
exit "$2"
