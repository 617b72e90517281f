#!/bin/sh
# Runs kv_small in a private mount namespace, with ext4 on loop devices of 4 MiB and 2 GiB. Needs root.
#
#   small.sh KV_SMALL MIB
set -eu

if [ "${1-}" != --inside ]; then
    [ $# -eq 2 ] || { echo "usage: $0 KV_SMALL MIB" >&2; exit 2; }
    [ "$(id -u)" = 0 ] || { echo "$0: only root can mount file systems" >&2; exit 1; }
    dir=$(mktemp -d "${TMPDIR:-/var/tmp}/kv_small-XXXXXX")
    trap 'rm -rf --one-file-system "$dir"' EXIT
    trap 'exit 1' INT TERM HUP PIPE
    unshare --mount --propagation private sh "$0" --inside "$dir" "$@"
    exit
fi

dir=$2
mkdir "$dir/empty"
for size in 4M 2G; do
    mkdir "$dir/$size"
    truncate -s "$size" "$dir/$size.image"
    mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 "$dir/$size.image"
    mount -o loop,noatime "$dir/$size.image" "$dir/$size"
done
"$3" "$4" "$dir/empty" "$dir/4M" "$dir/2G"
