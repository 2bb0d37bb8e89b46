"""Single values as people write them: names, addresses, durations, sizes and the like."""
