#!/bin/bash
# $ sbatch -WQ -o gres.out --gres=gpu:a100:2 gpus.sbatch; echo $?
# $ sbatch -WQ -o gpus.out --gpus=1 --cpus-per-gpu=2 --mem-per-gpu=100M gpus.sbatch; echo $?
# $ sbatch -WQ -o node.out --gpus-per-node=a100:1 gpus.sbatch; echo $?
# $ sbatch -WQ -o task.out --gpus-per-task=1 -n 2 gpus.sbatch; echo $?
# $ sbatch -WQ --gres=gpu:h100:1 gpus.sbatch 2>/dev/null || echo refused
#SBATCH --time=5
. ./common.sh
variables
echo "$CUDA_VISIBLE_DEVICES" | tr , '\n' | wc -l
