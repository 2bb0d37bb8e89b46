"""`zlayerd slurm`: installs and runs Slurm's commands."""
