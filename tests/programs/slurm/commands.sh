# Prints the output and exit code of each command, for test_commands_beside_slurm.py.
# The last line has the numbers of the jobs. It needs two cores in the partition `main`.

show() {
  echo "\$ $1"
  eval "$1"
  echo "exit $?"
}
# Waits until sacct has these states for the rows of a job.
await() {
  for _ in {1..90}; do
    [[ $(sacct -nXP -j "$1" -o JobID,State | LC_ALL=C sort | cut -d'|' -f2 | cut -d' ' -f1 | xargs) == "$2" ]] && return
    sleep 1
  done
  sacct -j "$1" >&2
  exit 1
}
submit() { sbatch --parsable --mem=100M --time=90 -w slurm-node "$@"; }
keys() { tr ' ' '\n' | grep -E "^($1)="; }

show 'squeue'
show 'sinfo -n slurm-node'
show 'sinfo -n slurm-node -N'
show 'sinfo -n slurm-node -s'
show 'sinfo -R'
show 'sinfo -o %P'
show 'sinfo -n slurm-node -o "%R|%a|%l|%.4D|%T|%n|%A|%F|%E"'
show 'sinfo -n slurm-node -O Partition,NodeHost:12,StateLong:.8'
show 'sinfo -o "%p|%I|%d|%g|%h|%r|%s|%w|%B|%L|%S|%U|%Y|%Z"'
show 'sinfo -O Comment,Extra,StateComplete,PriorityTier,DefaultTime'
show 'sinfo -o %all | sed -n "s/ //g; 1p"'
show 'sinfo -l | tail -n +2'
show 'sinfo -Nl | sed -n 2p | xargs'
show 'squeue -o %all'
show 'sacct -l'
show 'scontrol show job'
show 'scontrol show hostnames "n[08-10],x"'
show 'scontrol show hostlist n08,n09,n10,n12,x,y1'
show 'scontrol show config | grep MinJobAge'
show 'scontrol show partition main | keys "PartitionName|Default|MaxTime|State"'

good=$(submit -J good --wrap true)
bad=$(submit -J 'a long %j name' --wrap 'exit 3')
killed=$(submit -J killed --wrap 'kill -USR1 $$')
await "$good" COMPLETED
await "$bad" FAILED
await "$killed" FAILED
array=$(submit -J sweep --array=1-6%1 --wrap 'test $SLURM_ARRAY_TASK_ID = 1 || exec sleep 600')
later=$(submit -J later -c 2 --mem=2G --time=1-2 --comment=note -o %x-%j.log -d "afterany:$array" --wrap true)
await "$array" 'COMPLETED RUNNING PENDING'
await "$later" PENDING

show 'squeue -S i | sed -E "s/ [0-9]:[0-9]{2} / M:SS /" | sort'
show 'squeue -l -j $later | tail -n +2'
show 'squeue -h -o %t'
show 'squeue --noheader -o "%i %t" -t all -p main -u root | sort'
show 'squeue -hr -t PD -n sweep -o "%i %F %K %T"'
show 'squeue -j $later -o "[%5j][%.12T]%u|%P|%C|%D|%m|%l|%L|%M|%r|%N|%S|%e|%k|%b|%Z|%K|%B"'
show 'squeue -j $later -O Name,State:.10,NumCPUs:5,UserName:,TimeLimit'
show 'squeue -h -j ${array}_2 -o "%i %N %R"'
show 'squeue -h -j ${array}_4 -o "%i %t"'
show 'squeue -h -j $bad -t all -o "%j|%T|%R"'
show 'squeue -j $later -o "%c|%d|%f|%g|%h|%n|%v|%w|%x|%y|%z|%G|%H|%I|%J|%O|%U|%W|%X"'
show 'squeue -h -j $later -o %E | sed "s/_[*]//"'
show 'squeue -j $later -O BatchFlag,cpus-per-task,EligibleTime,MaxCPUs,MaxNodes,MinTime,NTPerNode,Requeue,STDIN,tres-per-job'
show 'squeue -j $bad,$killed -S i -t all -O exit_code,Dependency'
show 'squeue -j $good'
show 'squeue -j 9999'
show 'squeue -j 9998,9999'
show 'squeue -t asleep'
show 'sinfo -p main'
show 'scontrol show node slurm-node | keys "NodeName|CPUAlloc|State"'
show 'scontrol show job $later | keys "JobId|JobName|JobState|Reason|Restarts|RunTime|TimeLimit|StartTime|EndTime|Partition|NodeList|NumCPUs|NumTasks|Command|WorkDir|Comment|StdErr|StdOut"'
show 'scontrol -o show job ${array}_2 | keys "ArrayJobId|ArrayTaskId|JobState|NodeList|BatchHost|StdOut"'
show 'scontrol show jobid -dd $bad | keys "JobState|Reason|ExitCode"'
show 'scontrol show job 9999'
show 'scontrol requeue $later'

show 'sacct | head -2'
show 'sacct -j $good,$bad -o JobID,JobName,Partition,AllocCPUS,State,ExitCode'
show 'sacct -j $bad -o UID,GID,Group,Constraints,Reservation,Suspended,MaxVMSize,WCKey'
show 'sacct -b -j $killed'
show 'sacct -o JobID,State,NodeList --parsable2 -j $array -j $later | sort'
show 'sacct -X --parsable2 --clusters all --noheader --format=JobIdRaw,State --starttime now-2days --endtime now --name good'
show 'sacct -p -j $later -o JobName,User,Start,End,Elapsed,Timelimit,TimelimitRaw,ReqMem,ReqCPUS,NCPUS,NNodes,WorkDir'
show 'sacct -j $bad -o jobname%-20,state%3,nodelist%12,ntasks,user,time'
show 'sacct -nXP --units=G --delimiter=, -j $bad -o ReqMem,State'
show 'sacct -j 9999 -o AllocNodes,AllocTRES,Cluster,Comment,CPUTime,CPUTimeRAW,Elapsed,ElapsedRaw,End,JobIDRaw,MaxRSS,NCPUS,NNodes,NodeList,Priority,QOS,Reason,ReqCPUS,ReqMem,ReqNodes,ReqTRES,Start,Submit,TimelimitRaw,TotalCPU,WorkDir'
show 'sacct -j $bad.0 --format=Reason --noheader'
show 'sacct -nu root -o Account%256 "|" tail -1'

show 'scancel'
show 'scancel nonsense'
show 'scancel 9999'
show 'scancel $good'
show 'scancel ${array}_4'
show 'squeue -h -t PD -j $array -o %i'
show 'scancel --name later'
show 'scancel -t PENDING -u root'
show 'squeue -h -o "%i %t"'
show 'scancel $array'
show 'scancel $array'
show 'scancel -Q $later'
show 'scancel -s TERM $later'
await "${array}_2" CANCELLED
show 'sacct -nXPb -j ${array}_2,$later | sed "s/ by 0//" | sort'
show 'salloc -n2 sh -c "printenv SLURM_JOB_NAME; srun -l printenv SLURM_NTASKS | sort; exit 4" </dev/null'
show 'echo "srun echo step" | salloc'
echo "$good $bad $killed $array $later"
