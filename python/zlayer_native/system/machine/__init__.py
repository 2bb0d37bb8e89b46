"""What this machine is and has, as its kernel and its cgroups say."""
