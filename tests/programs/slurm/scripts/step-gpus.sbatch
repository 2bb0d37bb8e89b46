#!/bin/bash
# $ sbatch -WQ -o shared.out --gres=gpu:2 step-gpus.sbatch; echo $?
# $ sbatch -WQ -o own.out --gpus-per-task=1 step-gpus.sbatch; echo $?
#SBATCH -n 2
for options in '' --gpus-per-task=1 '-n1 --gres=gpu:1'; do
  echo "srun $options"
  srun -l $options bash -c 'IFS=,; set -- $CUDA_VISIBLE_DEVICES; echo "$# of $SLURM_STEP_GPUS"' | sort
done
