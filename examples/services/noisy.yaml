name: noisy
# Numbered lines of 250 bytes, at 5 MB a second.
exec: [sh, -c, 'seq -f "$ZLAYER_FENCE %0240.0f" inf | pv --quiet --rate-limit 5000000']
logs: {max_bytes: 100MiB, files: 6}     # the last two minutes; the default would hold ten seconds
