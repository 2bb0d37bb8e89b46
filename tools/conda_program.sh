#!/usr/bin/env bash
# Install a package of conda-forge that Debian lacks into target/programs, and link its program into target/programs/bin.
#
#   tools/conda_program.sh PROGRAM PACKAGE
#
# Does nothing if the program is on PATH.
set -euo pipefail

program=$1
programs=$(cd "$(dirname "$0")/.." && pwd)/target/programs
if [[ -x $programs/bin/$program ]] || command -v "$program" >/dev/null; then
  exit 0
fi
if ! conda=$(command -v micromamba || command -v conda); then
  echo "Missing for the tests: $program. Put it on PATH, or install micromamba or conda." >&2
  exit 0
fi
"$conda" create --quiet --yes --prefix "$programs/$program" --override-channels --channel conda-forge "$2"
mkdir -p "$programs/bin"
ln --symbolic --force "../$program/bin/$program" "$programs/bin/$program"
