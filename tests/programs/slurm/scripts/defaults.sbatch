#!/bin/bash
# $ job=$(sbatch --wait defaults.sbatch one 'two words' '$HOME' '${PATH}' '' | awk '{print $4}')
# $ mv slurm-$job.out default.out
. ./common.sh
variables
printf '[%s]\n' "$@" "${PWD#"$TOP"}" "${0##*/}" "${JOB_NAME-unset}" "$(cat)"
echo error >&2
yes | head -n 1
