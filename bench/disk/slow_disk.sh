#!/bin/sh
# Runs a command with $TMPDIR on a throttled disk: ext4 on a loop device over the file of kv_disk. So the page cache,
# read-ahead and writeback are the kernel's own. Needs root and Linux 6.2. It changes no other device.
#
#   slow_disk.sh KV_DISK GB MB_PER_S LATENCY_US COMMAND...
set -eu

[ $# -ge 5 ] || { echo "usage: $0 KV_DISK GB MB_PER_S LATENCY_US COMMAND..." >&2; exit 2; }
[ "$(id -u)" = 0 ] || { echo "$0: only root can create a loop device" >&2; exit 1; }
kv_disk=$1 gb=$2 mb_per_s=$3 latency_us=$4
shift 4

dir=$(mktemp -d "${TMPDIR:-/var/tmp}/kv_disk-XXXXXX")
device=

remove_disk() {
    set +e
    trap '' INT TERM HUP PIPE
    ! mountpoint -q "$dir/fs" || umount "$dir/fs"
    if [ -n "$device" ]; then
        # A loop device would keep these settings for its next user.
        for setting in "$dir"/saved/*; do cat "$setting" >"$bdi/${setting##*/}"; done
        losetup -d "$device"
    fi
    ! mountpoint -q "$dir/file" || umount -l "$dir/file"
    wait
    rm -rf "$dir"
}
trap remove_disk EXIT
trap 'exit 1' INT TERM HUP PIPE

mkdir "$dir/fs" "$dir/saved"
touch "$dir/file"
fallocate -l "${gb}GiB" "$dir/image"
mkfs.ext4 -q -b 4096 -m 0 -N 65536 -E nodiscard,lazy_itable_init=0,lazy_journal_init=0 "$dir/image"

# In a session of its own, the server outlives an interrupt. Unmounting the file system needs it.
setsid "$kv_disk" "$dir/image" "$dir/file" "$mb_per_s" "$latency_us" &
until mountpoint -q "$dir/file"; do
    kill -0 $! 2>/dev/null
    sleep 0.1
done

device=$(losetup --find --show --direct-io=on --sector-size 4096 "$dir/file")
bdi=/sys/block/${device##*/}/bdi
cp "$bdi/read_ahead_kb" "$bdi/max_ratio" "$bdi/strict_limit" "$dir/saved"
echo 512 >"$bdi/read_ahead_kb"
# With cgroups of version 1, the limit of dirty pages follows from the memory of the whole machine. They could fill the
# page cache of the command.
echo $((64 << 20)) >"$bdi/max_bytes"
echo 1 >"$bdi/strict_limit"
mount -o noatime "$device" "$dir/fs"

echo "The disk has $mb_per_s MB/s for reads and writes together, and a latency of $latency_us us."
TMPDIR=$dir/fs "$@"
