#!/bin/sh
# $ mkdir 'sub dir'; echo input >'sub dir/in.txt'; echo old | tee 'sub dir/kept#1.log' >'sub dir/lost.log'
# $ umask 027; sbatch -WQ files.sbatch; echo $?
# $ sbatch -WQ --open-mode=truncate -o lost.log -e lost.log files.sbatch; echo $?
# $ sbatch -WQ -o 'plain\%j' -e '%%-%n-%t-%s-%a-%q' files.sbatch; echo $?
# $ job=$(sbatch -W --parsable -o '%u.%N.%j.%J.%A' files.sbatch)
# $ mv "sub dir/$(id -un).$(hostname -s).$job.$job.$job" named.out
#SBATCH --chdir="sub dir"
#SBATCH --output='kept#1.log' --error=/dev/null
#SBATCH --open-mode=append
#SBATCH -i in.txt
echo "${PWD#"$TOP"}, from .${SLURM_SUBMIT_DIR#"$TOP"}, with $(umask)"
cat
echo error >&2
echo again
