#!/usr/bin/env python3
# $ echo 'raise SystemExit("shadowed")' | tee json.py >signal.py
# $ sbatch -WQ python.sbatch 0; echo $?
# $ sbatch -WQ python.sbatch 42; echo $?
# $ sbatch -WQ python.sbatch killed; echo $?
#SBATCH --output=python.out --open-mode=append
import os
import signal
import sys

print(sys.argv[1:], os.environ["SLURM_JOB_NAME"], flush=True)
if sys.argv[1] == "killed":
    os.kill(os.getpid(), signal.SIGKILL)
sys.exit(int(sys.argv[1]))
