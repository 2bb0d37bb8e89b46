"""`make bench-scale`: two million replicas, declared, updated and taken through failures."""
