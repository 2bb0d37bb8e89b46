#!/usr/bin/env bash
# Unpack Debian's Slurm into target/programs/slurm, with the libraries that this machine lacks. Installing it would
# enable and start its daemons. tests/programs/slurm/start.sh runs it from there. MariaDB is for sacct.
set -euo pipefail

target=$(cd "$(dirname "$0")/.." && pwd)/target/programs/slurm
[[ ! -e $target/.unpacked || ! -e $target/usr/sbin/slurmdbd ]] || exit 0

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
download() {
  local packages
  packages=$(apt-get install --simulate --reinstall --no-install-recommends slurmctld slurmd slurm-client slurm-wlm-basic-plugins munge \
    slurmdbd slurm-wlm-mysql-plugin mariadb-server-core |
    sed -nE 's/^Inst ([^ ]+).*/\1/p')
  # shellcheck disable=SC2086 # One word for each package.
  [[ -n $packages ]] && apt-get download --quiet --quiet $packages 2>/dev/null
}
download || { apt-get update --quiet --quiet && download; }
rm -rf "$target"
mkdir -p "$target"
for package in ./*.deb; do
  dpkg-deb --extract "$package" "$target"
done
# Debian 12 leaves these links to its alternatives.
for program in "$target"/usr/sbin/*-wlm; do
  [[ ! -e $program ]] || ln --symbolic --force "${program##*/}" "${program%-wlm}"
done
touch "$target/.unpacked"
