#!/usr/bin/env bash
# Install the Debian packages that are needed and missing here.
#
#   tools/system_packages.sh build [PYTHON]   what building the package needs
#   tools/system_packages.sh tests            what the tests need besides
#   tools/system_packages.sh programs         what tests/programs needs: libraries, clients and the account `postgres`.
#                                             Only Podman has systemd units; unpack_program.sh gets the servers.
#   tools/system_packages.sh application      what the test of the application tutorial needs besides
#   tools/system_packages.sh machines         what tests/machines needs besides: systemd-nspawn, and the tools that build disks
#   tools/system_packages.sh kernel           what tests/machines/test_kernel.py needs besides: QEMU
#   tools/system_packages.sh java             what the test of Nextflow needs besides
#   tools/system_packages.sh wine             what the test of the client for Windows needs besides
#
# It lists the packages before it installs them, and touches none that is installed. Without root, without apt-get, or
# with SYSTEM_PACKAGES=no it only lists them: a test that needs a missing command then fails and names it.
set -euo pipefail

purpose=${1:?usage: system_packages.sh build|tests|programs|application|machines|kernel|java|wine [PYTHON]}
python=${2:-python3}

missing=()
account=
need() { # PACKAGE TEST...: the package is needed unless the test succeeds.
  local package=$1
  shift
  "$@" >/dev/null 2>&1 || missing+=("$package")
}
command_needs() { need "$2" command -v "$1"; }
is_installed() { [[ $(dpkg-query --show --showformat '${db:Status-Status}' "$1") == installed ]]; }
may_install() { [[ ${SYSTEM_PACKAGES:-yes} != no && $(id -u) -eq 0 ]] && command -v apt-get >/dev/null; }
dependencies() { apt-cache depends --important "$1" 2>/dev/null | sed -nE 's/^ *Depends: ([^<]+)$/\1/p'; }
server_needs() { # COMMAND PACKAGE [VERSION_OPTION]: the libraries of a server that is unpacked, in this release.
  if PATH=$PATH:$(dirname "$0")/../target/programs/bin "$1" "${3:--V}" &>/dev/null || ! command -v apt-cache >/dev/null; then
    return
  fi
  if [[ -z $(dependencies "$2") ]] && may_install; then
    apt-get update --quiet --quiet
  fi
  local numbered library
  numbered=$(dependencies "$2" | grep -E "^$2-[0-9]+$" || true)
  # LLVM is large, and PostgreSQL loads it for expensive queries only.
  for library in $(dependencies "${numbered:-$2}" | grep -E '^(lib|zlib|tzdata)' | grep -v '^libllvm'); do
    need "$library" is_installed "$library"
  done
}

case $purpose in
build)
  command_needs cc gcc
  need libc6-dev test -e /usr/include/stdio.h
  need python3-venv "$python" -c 'import ensurepip, venv'
  ;;
tests)
  command_needs bash bash
  command_needs bzip2 bzip2
  command_needs chromium chromium
  command_needs curl curl
  command_needs faketime faketime
  command_needs git git
  command_needs strace strace
  command_needs ip iproute2
  command_needs iptables iptables
  command_needs nft nftables
  command_needs mkfs.ext4 e2fsprogs
  need locales test -e /usr/share/i18n/charmaps/ISO-8859-1.gz
  command_needs mount mount
  command_needs node nodejs
  command_needs nsenter util-linux
  command_needs openssl openssl
  command_needs systemd-analyze systemd
  command_needs unzip unzip
  command_needs wg wireguard-tools
  command_needs wireguard-go wireguard-go
  command_needs xz xz-utils
  command_needs zip zip
  command_needs zstd zstd
  ;;
programs)
  command_needs crun crun
  command_needs podman podman
  command_needs skopeo skopeo
  command_needs pv pv
  command_needs musl-gcc musl-tools
  command_needs psql postgresql-client
  command_needs redis-cli redis-tools
  command_needs dig bind9-dnsutils
  server_needs dnsmasq dnsmasq-base -v
  server_needs haproxy haproxy -v
  server_needs nginx nginx
  server_needs postgres postgresql
  id postgres >/dev/null 2>&1 || account=postgres
  ;;
application)
  command_needs setpriv util-linux
  need python3 test -x /usr/bin/python3
  ;;
machines)
  command_needs mkfs.ext4 e2fsprogs
  command_needs mmdebstrap mmdebstrap
  command_needs ip iproute2
  command_needs systemd-nspawn systemd-container
  command_needs ssh openssh-client
  command_needs strip binutils
  need debian-archive-keyring test -e /usr/share/keyrings/debian-archive-keyring.gpg
  ;;
kernel)
  command_needs qemu-img qemu-utils
  command_needs qemu-system-x86_64 qemu-system-x86
  ;;
java)
  command_needs mvn maven
  ;;
wine)
  need wine64 test -x /usr/lib/wine/wine64
  command_needs ld binutils
  ;;
*)
  echo "system_packages.sh: expected build, tests, programs, application, machines, kernel, java or wine, not $purpose" >&2
  exit 2
  ;;
esac

if [[ ${#missing[@]} -eq 0 && -z $account ]]; then
  exit 0
fi
wanted="${missing[*]}${account:+${missing[*]:+, and }the account $account}"
if ! may_install; then
  echo "Missing for the $purpose: $wanted. As root on Debian: tools/system_packages.sh $purpose" >&2
  exit 0
fi
echo "About to install for the $purpose: $wanted (SYSTEM_PACKAGES=no prevents this)" >&2
if [[ -t 0 && -t 2 ]]; then
  read -r -p "Continue? [Y/n] " answer
  [[ $answer != [Nn]* ]] || exit 0
fi
if [[ ${#missing[@]} -gt 0 ]]; then
  export DEBIAN_FRONTEND=noninteractive
  apt-get update --quiet --quiet
  # A machine that has just booted is often busy with its own updates.
  apt-get install --quiet --quiet --yes --no-install-recommends -o DPkg::Lock::Timeout=600 "${missing[@]}" >/dev/null
fi
if [[ -n $account ]]; then
  # The same account as Debian's package makes, so that the package can still be installed.
  useradd --system --user-group --home-dir /var/lib/postgresql --shell /bin/bash "$account"
fi
