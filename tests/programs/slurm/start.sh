#!/usr/bin/env bash
# Run Slurm with one node of 8 cores, 8 GB and two GPUs, until standard input ends.
#
#   start.sh UNPACKED FOLDER [SCRIPT TO SOURCE...]
#
# It must be process 1 in network, mount, host name and process namespaces of its own: they have only loopback, and all
# daemons and jobs end with it. It prints "ready" once the node takes jobs.
set -euo pipefail

unpacked=$1 folder=$2 host=slurm-node
[[ $$ -eq 1 ]] || { echo "start.sh: not in namespaces of its own" >&2; exit 2; }
cd "$folder"
ip link set lo up
ip address add 127.0.0.2/8 dev lo # With 127.0.0.1 alone, its lookups of names fail.
hostname $host
printf '127.0.0.1 localhost\n127.0.0.2 %s\n' $host >hosts
mount --bind hosts /etc/hosts
mount -t overlay overlay -o "lowerdir=$unpacked/usr:/usr" /usr # The paths of its programs are compiled in.

mkdir state spool
(umask 077 && head -c 1024 /dev/urandom >munge.key)
mknod gpu0 c 1 3
mknod gpu1 c 1 5
echo "Name=gpu Type=a100 File=$folder/gpu[0-1]" >gres.conf
[[ $(SLURM_CONF=/dev/null slurmd -V) == *" 22."* ]] || echo CgroupPlugin=disabled >cgroup.conf
cat >slurm.conf <<END
ClusterName=test
SlurmctldHost=$host
SlurmUser=root
AuthInfo=socket=$folder/munge.socket
StateSaveLocation=$folder/state
SlurmdSpoolDir=$folder/spool
SlurmctldPidFile=$folder/slurmctld.pid
SlurmdPidFile=$folder/slurmd.pid
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SchedulerParameters=batch_sched_delay=0,sched_min_interval=0,sched_interval=1
DependencyParameters=kill_invalid_depend
SlurmdParameters=config_overrides
MailProg=/bin/true
GresTypes=gpu
NodeName=$host CPUs=8 RealMemory=8192 Gres=gpu:a100:2 Features=fast,big
PartitionName=main Nodes=ALL Default=YES
END
export SLURM_CONF=$folder/slurm.conf
munged --foreground --force --key-file="$folder/munge.key" --socket="$folder/munge.socket" \
  --pid-file="$folder/munge.pid" --seed-file="$folder/munge.seed" &>munged.log &
until [[ -S munge.socket ]]; do jobs -r | grep -q . && sleep 0.1 || exit 1; done
for addition in "${@:3}"; do source "$addition"; done
slurmctld -D -i &>slurmctld.log &
slurmd -D -N $host &>slurmd.log &
until [[ $(sinfo --noheader --format=%T 2>/dev/null) == idle ]]; do
  [[ $(jobs -r | wc -l) -eq 3 ]] || { tail ./*.log >&2; exit 1; }
  sleep 0.3
done
echo ready
read -r || true
