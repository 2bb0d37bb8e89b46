#!/usr/bin/env bash
# Unpack a Debian package into target/programs, and link one of its programs into target/programs/bin, where the tests
# look for it.
#
#   tools/unpack_program.sh PROGRAM PACKAGE...   from the first of the packages that exists
#
# Installing such a package would enable and start a service. Does nothing if the program is on PATH or apt-get is not.
set -euo pipefail

program=$1
shift
programs=$(cd "$(dirname "$0")/.." && pwd)/target/programs
if [[ -x $programs/bin/$program ]] || command -v "$program" >/dev/null || ! command -v apt-get >/dev/null; then
  exit 0
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
download() {
  for package; do
    # A package such as `postgresql` only depends on the one that has the current version's number in its name.
    numbered=$(apt-cache depends "$package" 2>/dev/null | sed -nE "s/^ *Depends: ($package-[0-9]+)$/\1/p")
    apt-get download --quiet --quiet "${numbered:-$package}" 2>/dev/null && return
  done
  return 1
}
if ! download "$@" && ! { [[ $(id -u) -eq 0 ]] && apt-get update --quiet --quiet && download "$@"; }; then
  echo "Missing for the tests: $program. None of these packages could be downloaded: $*" >&2
  exit 0
fi
rm -rf "${programs:?}/$program"
mkdir -p "$programs/bin"
dpkg-deb --extract ./*.deb "$programs/$program"
cd "$programs/bin"
found=$(find "../$program" -path "*bin/$program" -print -quit)
if [[ -L $found && ! -e $found ]]; then
  # It links to a program of an installed package, as redis-server does.
  found=$(realpath --canonicalize-missing "$(dirname "${found#"../$program"}")/$(readlink "$found")")
fi
ln --symbolic --force "${found:?the package has no program $program}" "$program"
