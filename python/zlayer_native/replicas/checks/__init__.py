"""What a machine can run and what it lacks, for `zlayerd doctor` and for `node inspect`."""
