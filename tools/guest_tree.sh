#!/usr/bin/env bash
# Build the files of a Debian machine for tests/machines, from Debian's packages and conda-forge's Python. Needs root and micromamba.
#
#   tools/guest_tree.sh bookworm|trixie
#
# target/machines/RELEASE/ gets `tree`, `kernel` and `initrd`. The tree has Debian's Python and Python 3.15, and in /srv/wheels
# the dependencies of the last release and of this checkout; the tests install the package.
# Does nothing if neither this script nor the lock file has changed.
set -euo pipefail

release=${1:?usage: guest_tree.sh bookworm|trixie}
root=$(cd "$(dirname "$0")/.." && pwd)
folder=$root/target/machines/$release
tree=$folder/tree
lock=$root/requirements/run.lock
# The release that the tests upgrade from.
last_release=9d12b9e5

packages=systemd-sysv,udev,dbus,kmod,procps,iproute2,openssh-server,linux-image-cloud-amd64,tiny-initramfs,busybox-static
packages+=,python3,python3-venv,podman,crun,postgresql,nftables,iputils-ping,iptables,ufw,wireguard-tools,wireguard-go
case $release in
bookworm) ;;
trixie) packages+=,nodejs ;;
*)
  echo "guest_tree.sh: expected bookworm or trixie, not $release" >&2
  exit 2
  ;;
esac

stamp=$(cat "$0" "$lock" | sha256sum)
if [[ -f $folder/stamp && $(<"$folder/stamp") == "$stamp" ]]; then
  exit 0
fi
if [[ $(id -u) -ne 0 || $(uname -m) != x86_64 ]]; then
  echo "guest_tree.sh: building a machine needs root, on x86_64" >&2
  exit 1
fi
umask 022
rm -rf --one-file-system "$folder"
mkdir -p "$folder"

# PostgreSQL loads LLVM for expensive queries only.
excluded=()
for path in '/usr/share/'{doc,info,locale,man}'/*' '/usr/lib/*/lib'{LLVM,z3}'*' '/usr/lib/postgresql/*/lib/bitcode/*'; do
  excluded+=("--dpkgopt=path-exclude=$path")
done
INITRD=No mmdebstrap --quiet --mode=root --variant=apt --include="$packages" "${excluded[@]}" \
  --setup-hook='mkdir -p "$1/etc/postgresql-common/createcluster.d"' \
  --setup-hook='echo "create_main_cluster = false" > "$1/etc/postgresql-common/createcluster.d/none.conf"' \
  "$release" "$tree" ${DEBIAN_MIRROR:+"$DEBIAN_MIRROR"}

inside() { env -i PATH=/usr/sbin:/usr/bin LANG=C.UTF-8 chroot "$tree" "$@"; }

# As in docs/guides/set-up.md.
micromamba create --quiet --yes --always-copy --prefix "$tree/opt/python3.15" --relocate-prefix /opt/python3.15 \
  --channel conda-forge python=3.15
ln -s /opt/python3.15/bin/python3.15 "$tree/usr/local/bin/"

# The machines reach no index, so the host's pip fetches the packages of a lock file for one of their Pythons.
bin=$root/${VENV:-.venv}/bin
download() {
  # pip would evaluate the lock's markers for the host's Python.
  "$bin/uv" pip compile --quiet --no-deps --generate-hashes --python-version "$1" - >"$folder/requirements.txt"
  "$bin/python" -m pip download --quiet --disable-pip-version-check --no-deps --only-binary :all: \
    --python-version "$1" --dest "$tree/srv/wheels" -r "$folder/requirements.txt"
}
download 3.15 <"$lock"
git -C "$root" show "$last_release:requirements/run.lock" |
  download "$(inside python3 -c 'import sys; print("%d.%d" % sys.version_info[:2])')"
printf '[global]\nno-index = true\nfind-links = /srv/wheels\n' >"$tree/etc/pip.conf"

# The kernel's command line names the machine and gives it its address in the cluster. eth0 only serves ssh.
rm -f "$tree/etc/hostname" "$tree/etc/resolv.conf"
: >"$tree/etc/machine-id"
echo '127.0.0.1 localhost' >"$tree/etc/hosts"
echo '/dev/vda / ext4 defaults 0 0' >"$tree/etc/fstab"
printf '[Match]\nName=eth0\n[Network]\nAddress=192.168.76.15/24\nLinkLocalAddressing=no\n' >"$tree/etc/systemd/network/ssh.network"
for number in 1 2; do
  printf '[Match]\nName=eth1\nKernelCommandLine=guest=%s\n[Network]\nAddress=10.0.0.%s/24\nLinkLocalAddressing=no\n' \
    $number $number >"$tree/etc/systemd/network/cluster-$number.network"
done
inside systemctl --quiet enable systemd-networkd
# Emulation makes these cost minutes, and they have nothing to do here.
inside systemctl --quiet mask {apt-daily,apt-daily-upgrade,dpkg-db-backup,e2scrub_all,fstrim,podman-auto-update}.timer \
  systemd-tmpfiles-clean.timer podman.socket systemd-{binfmt,journal-catalog-update,logind,update-utmp}.service modprobe@.service \
  {dev-hugepages,sys-fs-fuse-connections,sys-kernel-config,sys-kernel-debug,sys-kernel-tracing}.mount \
  {e2scrub_reap,getty@tty1,getty-static,serial-getty@ttyS0,ldconfig,postgresql,podman,podman-auto-update,podman-restart}.service \
  podman-clean-transient.service

ssh-keygen -q -t ed25519 -N '' -C guest -f "$folder/key"
install -D -m 600 "$folder/key.pub" "$tree/root/.ssh/authorized_keys"

# An initrd that only loads the disk's driver.
kernel=$(basename "$tree"/usr/lib/modules/*)
cp "$tree/boot/vmlinuz-$kernel" "$folder/kernel"
initrd=$tree/tmp/initrd
mkdir -p "$initrd"/{dev,root}
cp "$tree/$(inside sh -c 'command -v busybox')" "$initrd/busybox"
{
  echo '#!/busybox sh'
  inside modprobe --set-version "$kernel" --show-depends --all virtio_pci virtio_blk ext4 crc32c_generic |
    awk '$1 == "insmod" && !seen[$2]++ { print $2 }' | while read -r module; do
    name=$(basename "${module%.xz}")
    if [[ $module == *.xz ]]; then inside busybox xzcat "$module"; else inside cat "$module"; fi >"$initrd/$name"
    echo "/busybox insmod /$name"
  done
  echo '/busybox mount -t devtmpfs dev /dev'
  echo 'until [ -b /dev/vda ]; do /busybox sleep 0.1; done'
  echo '/busybox mount -t ext4 /dev/vda /root && exec /busybox switch_root /root /sbin/init'
} >"$initrd/init"
chmod +x "$initrd/init"
inside sh -c 'cd /tmp/initrd && find . | busybox cpio -o -H newc 2>/dev/null' >"$folder/initrd"
rm -r "$initrd"

echo "$stamp" >"$folder/stamp"
