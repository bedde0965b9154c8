#!/usr/bin/env bash
# usage: conformance/jepsen/run.sh [FLAGS]
#
# Builds the program of this directory, makes a disk for each server, and runs it; -h lists the
# flags. Needs root, ip, nft, FUSE and loop devices. WEIR_BIN names the server; without it the
# script builds one.
set -euo pipefail
# Only this script and its servers see the disks and the names of the network namespaces.
[ -n "${JEPSEN_MOUNTS:-}" ] || JEPSEN_MOUNTS=own exec unshare --mount bash "$0" "$@"
mkdir -p /run/netns
mount -t tmpfs tmpfs /run/netns
cd "$(dirname "$0")"

dir=$(mktemp -d)
finish() {
    for disk in "$dir"/disks/n?; do
        fsfreeze --unfreeze "$disk" 2>/dev/null || true
        umount "$disk" 2>/dev/null || true
        umount --lazy "$disk.slow" 2>/dev/null || true
    done
    umount --lazy "$dir/disks" 2>/dev/null || true
    rm -rf "${dir:?}/disks" "${dir:?}/bin"
    rmdir "$dir" 2>/dev/null || echo "logs and histories: $dir"
}
trap finish EXIT
go build -o "$dir/bin/jepsen" .
go build -o "$dir/bin/slowfs" ../slowfs
[ -n "${WEIR_BIN:-}" ] || go build -C ../.. -o "$dir/bin/weir" ./cmd/weir
# A disk that is mounted again after a loss of power changes in the servers' namespaces, too.
mkdir "$dir/disks"
mount --bind --make-shared "$dir/disks" "$dir/disks"
for disk in "$dir"/disks/n{1..5}; do
    mkdir "$disk" "$disk.files" "$disk.slow"
    truncate -s 4G "$disk.files/image"
    mkfs.ext4 -q "$disk.files/image"
    "$dir/bin/slowfs" "$disk.files" "$disk.slow" &
    until [ -e "$disk.slow.delay" ]; do
        kill -0 $!
        sleep 0.05
    done
    mount -o loop "$disk.slow/image" "$disk"
done
"$dir/bin/jepsen" -bin "${WEIR_BIN:-$dir/bin/weir}" -dir "$dir" -disks "$dir/disks" "$@"
