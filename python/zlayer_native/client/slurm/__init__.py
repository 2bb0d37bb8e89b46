"""Slurm's batch scripts as jobs: what `zlayerd sbatch` reads, sends, and runs on the node."""
