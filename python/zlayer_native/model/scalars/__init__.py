"""Scalar values as users write them: names, addresses, durations, sizes and the like."""
