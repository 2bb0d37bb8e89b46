#!/bin/bash
# $ sbatch -WQ -o shared.out --gres=gpu:2 step-gpus.sbatch; echo $?
# $ sbatch -WQ -o own.out --gpus-per-task=1 step-gpus.sbatch; echo $?
#SBATCH -n 2
for options in '' --gpus-per-task=1 '-n1 --gres=gpu:1'; do
  echo "srun $options"
  srun -l $options bash -c 'IFS=,; set -- $CUDA_VISIBLE_DEVICES; echo "$# of $SLURM_STEP_GPUS"' | sort
done
nested() {
  for name in a b; do
    srun -n1 --exact --gpus-per-task=1 sh -c 'echo $SLURM_STEP_GPUS; : >$0; until [ -e a -a -e b ]; do sleep 0.1; done' $name &
  done
  wait
  rm a b
}
export -f nested
srun --overlap -n1 bash -c nested | sort
