"""Replicated objects: a user's class, whose commands are stored as values and run in every copy."""
