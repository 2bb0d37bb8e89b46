#!/usr/bin/env bash
# Install the Debian packages that the build and the tests need and that are missing here.
#
# Does nothing where all is there, and touches no package that is. Without root, or without apt-get, it says what is
# missing and goes on: a test that needs a command fails and names it.
set -euo pipefail

python=${1:-python3}

missing=()
need() { # PACKAGE TEST...: the package is needed unless the test succeeds.
  local package=$1
  shift
  "$@" >/dev/null 2>&1 || missing+=("$package")
}
command_needs() { need "$2" command -v "$1"; }

# The build.
command_needs cc gcc
need libc6-dev test -e /usr/include/stdio.h
need python3-venv "$python" -c 'import ensurepip, venv'

# The tests: commands of the documentation, power cuts, cut networks, clocks that are wrong, completion scripts, units, a client in JavaScript.
command_needs bash bash
command_needs curl curl
command_needs faketime faketime
command_needs strace strace
command_needs ip iproute2
command_needs nft nftables
command_needs mkfs.ext4 e2fsprogs
command_needs mount mount
command_needs node nodejs
command_needs nsenter util-linux
command_needs systemd-analyze systemd

if [[ ${#missing[@]} -eq 0 ]]; then
  exit 0
fi
if [[ $(id -u) -ne 0 ]] || ! command -v apt-get >/dev/null; then
  echo "missing here: ${missing[*]}; as root on Debian: apt-get install ${missing[*]}" >&2
  exit 0
fi
echo "installing: ${missing[*]}" >&2
export DEBIAN_FRONTEND=noninteractive
apt-get update --quiet --quiet
apt-get install --quiet --quiet --yes --no-install-recommends "${missing[@]}" >/dev/null
