#!/usr/bin/env bash
# Unpack one program of a Debian package into target/programs/bin, where the tests look for it.
#
#   tools/unpack_program.sh PROGRAM PACKAGE...   from the first of the packages that exists
#
# Installing such a package would start a service. Does nothing if the program is on PATH or apt-get is not.
set -euo pipefail

program=$1
shift
bin=$(cd "$(dirname "$0")/.." && pwd)/target/programs/bin
if [[ -x $bin/$program ]] || command -v "$program" >/dev/null || ! command -v apt-get >/dev/null; then
  exit 0
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
download() {
  for package; do
    apt-get download --quiet --quiet "$package" 2>/dev/null && return
  done
  return 1
}
if ! download "$@" && ! { [[ $(id -u) -eq 0 ]] && apt-get update --quiet --quiet && download "$@"; }; then
  echo "Missing for the tests: $program. None of these packages could be downloaded: $*" >&2
  exit 0
fi
dpkg-deb --extract ./*.deb unpacked
mkdir -p "$bin"
mv "unpacked/usr/bin/$program" "$bin/"
