"""What is built on locks and values: runs that happen once, work queues and rate limits."""
