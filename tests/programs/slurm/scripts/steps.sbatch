#!/bin/bash
# $ sbatch -WQ steps.sbatch; echo $?
#SBATCH -n 2 -o steps.out -e /dev/null
show=(bash -c '. ./common.sh; variables')
srun -o 'task-%s-%n-%2t.out' "${show[@]}"
srun -n1 -c2 -J named -o one.out "${show[@]}"
srun -n1 --exact -o exact.out "${show[@]}"
echo input | srun --label cat | sort
echo input | srun --label --input=1 cat
srun -n1 -o 'both-%J' sh -c 'echo error >&2' && mv "both-$SLURM_JOB_ID.5" both.out
srun -n1 -o both.out --open-mode=append echo more
(umask 027; ulimit -Sn 200; srun -n1 --chdir=logs sh -c 'umask; ulimit -n; basename "$(pwd)"')
A=1 B=2 srun -n1 --export=A,C=3 /bin/sh -c 'echo "$A,$B,$C,$SLURM_PROCID"'
for _ in 1 2 3; do srun -n2 --exclusive sh -c 'mkdir $SLURM_PROCID && sleep 0.2 && rmdir $SLURM_PROCID && echo alone' & done
wait
