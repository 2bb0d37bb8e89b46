#!/usr/bin/env bash
# Install the Debian packages that are needed and missing here.
#
#   tools/system_packages.sh build [PYTHON]   what building the package needs
#   tools/system_packages.sh tests            what the tests need besides
#
# It lists the packages before it installs them, and touches none that is installed. Without root, without apt-get, or
# with SYSTEM_PACKAGES=no it only lists them: a test that needs a missing command then fails and names it.
set -euo pipefail

purpose=${1:?usage: system_packages.sh build|tests [PYTHON]}
python=${2:-python3}

missing=()
need() { # PACKAGE TEST...: the package is needed unless the test succeeds.
  local package=$1
  shift
  "$@" >/dev/null 2>&1 || missing+=("$package")
}
command_needs() { need "$2" command -v "$1"; }

case $purpose in
build)
  command_needs cc gcc
  need libc6-dev test -e /usr/include/stdio.h
  need python3-venv "$python" -c 'import ensurepip, venv'
  ;;
tests)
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
  command_needs openssl openssl
  command_needs systemd-analyze systemd
  ;;
*)
  echo "system_packages.sh: expected build or tests, not $purpose" >&2
  exit 2
  ;;
esac

if [[ ${#missing[@]} -eq 0 ]]; then
  exit 0
fi
if [[ ${SYSTEM_PACKAGES:-yes} == no || $(id -u) -ne 0 ]] || ! command -v apt-get >/dev/null; then
  echo "Missing for the $purpose: ${missing[*]}. As root on Debian: apt-get install ${missing[*]}" >&2
  exit 0
fi
echo "About to install system packages for the $purpose: ${missing[*]} (SYSTEM_PACKAGES=no prevents this)" >&2
if [[ -t 0 && -t 2 ]]; then
  read -r -p "Continue? [Y/n] " answer
  [[ $answer != [Nn]* ]] || exit 0
fi
export DEBIAN_FRONTEND=noninteractive
apt-get update --quiet --quiet
apt-get install --quiet --quiet --yes --no-install-recommends "${missing[@]}" >/dev/null
