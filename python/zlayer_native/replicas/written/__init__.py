"""The files that replicas write into their own copies of the artifact."""
