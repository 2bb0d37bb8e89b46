#!/usr/bin/env bash
# $ SBATCH_JOB_NAME=renamed sbatch -WQ site.sbatch; echo $?
# $ sbatch -WQ -p nowhere site.sbatch 2>/dev/null || echo refused
# $ sbatch -WQ -C slow site.sbatch 2>/dev/null || echo refused

#SBATCH --partition main
#SBATCH -A physics
#SBATCH --qos=normal
#SBATCH --constrain="fast&big"
#SBATCH --mem=1gb
#SBATCH --time=1:00:00
#SBATCH --nice=100
#SBATCH --requeue
#SBATCH --mail-type=BEGIN,END --mail-user=nobody
#SBATCH -J first -o %x.out
##SBATCH --mem=2g
  #SBATCH --mem=3g
. ./common.sh
#SBATCH --mem=4g
variables with-partition
