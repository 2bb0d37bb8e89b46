"""Applications that count under a lock in the folder `data`, for real servers and pools."""
