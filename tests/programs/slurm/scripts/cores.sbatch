#!/bin/bash -e
# $ sbatch -WQ cores.sbatch; echo $?
# $ sbatch -WQ -o tasks.out -n 2 -c1 --mem-per-cpu=10 cores.sbatch; echo $?
# $ sbatch -WQ -o node.out -c 1 --ntasks-per-node 2 --mem-per-cpu 1500K cores.sbatch; echo $?
#SBATCH -N 1 -c 2   # Two threads.
#SBATCH --time 0-00:10
#SBATCH --output cores.out
#SBATCH --distribution=block --comment "no effect"
. ./common.sh
variables
false
echo "not reached under -e"
