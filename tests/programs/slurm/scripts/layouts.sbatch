#!/bin/bash
# $ sbatch -WQ -o gpus.out --gpus=2 --ntasks-per-gpu=1 layouts.sbatch; echo $?
# $ sbatch -WQ -o tasks.out --ntasks=2 --ntasks-per-gpu=2 layouts.sbatch; echo $?
# $ sbatch -WQ -o each.out --gpus=2 --gpus-per-task=1 layouts.sbatch; echo $?
# $ SBATCH_WAIT=1 sbatch -Q -o range.out --nodes=1-3 --ntasks=2 layouts.sbatch; echo $?
#SBATCH --no-requeue --open-mode=append
. ./common.sh
variables
