#!/usr/bin/env bash
# Run each argument as a command, also after one has failed. Then name those that failed, and fail if any did.
#
#   tools/each.sh 'ruff check .' 'mypy'
set -uo pipefail

failed=()
for command; do
  echo "+ $command"
  began=$SECONDS
  bash -o pipefail -c "$command" || failed+=("$command")
  ((SECONDS - began < 5)) || echo "+ took $((SECONDS - began)) s"
done
if ((${#failed[@]})); then
  printf 'FAILED: %s\n' "${failed[@]}" >&2
  exit 1
fi
