#!/bin/sh
# Tells Snakemake how a job stands, so that it also notices a time limit or a cancellation.
job=$(zlayerd job ps "$1" -o json 2>/dev/null)
[ $? -ne 4 ] || exec echo failed # The job was removed.
case $(printf %s "$job" | python3 -c 'import json, sys; print(json.load(sys.stdin)["run"]["state"])' 2>/dev/null) in
succeeded) echo success ;;
failed | cancelled) echo failed ;;
*) echo running ;; # Also while no server answers.
esac
