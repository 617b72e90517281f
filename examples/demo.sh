#!/bin/sh
# Runs a sharded cluster of `kvctl serve` processes on this machine. It kills a node, restarts it,
# and changes the ring. After each step it compares every key with a standalone store that has got
# the same writes, and fails if they differ. kvctl must be in PATH.
#
#   sh demo.sh [FILE]     FILE has the records, as CSV, TSV or JSON Lines (kvctl-import(1))

set -eu
file=${1:+$(realpath "$1")}
work=$(mktemp -d)
cd "$work"

finish() {
    set +e
    trap '' HUP INT PIPE TERM
    jobs -p >pids
    xargs kill -9 <pids 2>/dev/null
    wait 2>/dev/null
    rm -rf "$work"
}
trap finish EXIT
trap 'exit 1' HUP INT PIPE TERM

# The demo must not touch a store or a cluster that the environment names.
unset KVCTL_DIR KVCTL_STORE_KEY_FILE KVCTL_TLS_CA KVCTL_TLS_CERT KVCTL_TLS_KEY NOTIFY_SOCKET
export KVCTL_SEEDS='' KVCTL_KEY_FILE=cluster.key

step() { printf '\n== %s\n' "$*"; }
run() { echo "\$ $*" && "$@"; }
fail() { echo "demo: $*" >&2 && exit 1; }

# await COMMAND...: repeats the command until it succeeds, for two minutes or longer.
await() {
    for _ in $(seq 600); do
        if "$@"; then return; fi
        sleep 0.2
    done
    fail "gave up waiting for: $*"
}

serves() { grep -q serve-begins "$1.log"; }
serves_or_has_ended() { serves "$1" || ! kill -0 $! 2>/dev/null; }
is_in_ring() { kvctl status --timeout 1m | grep -q " $1  *alive .* 100 "; }

# serve NUMBER [OPTION]...: starts a node on a free port, and sets $address. Its process is $!.
serve() {
    node=node$1 ports=$(seq $((7000 + $1)) 10 7999)
    shift
    for port in $ports; do
        address=127.0.0.1:$port
        : >"$node.log"
        kvctl serve -d "$node" -l "$address" --key-file cluster.key \
            ${KVCTL_SEEDS:+--seeds "$KVCTL_SEEDS"} "$@" 2>>"$node.log" &
        await serves_or_has_ended "$node"
        if serves "$node"; then
            echo "$node is process $!, and listens at $address"
            KVCTL_SEEDS=$address${KVCTL_SEEDS:+,$KVCTL_SEEDS}
            return
        fi
        grep -q 'in use' "$node.log" || break
    done
    fail "$(cat "$node.log")"
}

# load FILE: writes the records to the cluster, and to the standalone store.
load() {
    run kvctl import --timeout 1m "$1"
    kvctl import -d standalone "$1" >/dev/null
    kvctl scan -d standalone >scanned
    LC_ALL=C sort scanned >expected
}

# Compares all keys and values of the cluster with those of the standalone store.
check() {
    kvctl scan --timeout 1m >scanned
    LC_ALL=C sort scanned | diff expected - >differences ||
        fail "keys are missing or wrong: $(head differences)"
    echo "All $(wc -l <expected) keys are right."
}

# records FIRST LAST WORD: prints a CSV file.
records() { echo key,value && seq "$1" "$2" | sed "s/.*/item-&,$3 value of item &/"; }

step 'Three nodes form a cluster.'
run kvctl keygen cluster.key
serve 1 --create
first=$address
serve 2
serve 3
run kvctl status --wait 2m

step 'Each record is stored on three nodes.'
records 1 10000 first >items.csv
load "${file:-items.csv}"
check

step 'Node 3 is killed. The other two go on serving reads and writes.'
run kill -9 $!
wait $! 2>/dev/null || :
records 9001 11000 second >changes.csv
load changes.csv
check
run kvctl status || :

step 'Node 3 starts again, and gets the writes that it has missed.'
serve 3
run kvctl status --wait 2m
run kvctl explain --timeout 1m item-10000
check

step 'A fourth node joins, and takes its share of the ring.'
serve 4
await is_in_ring "$address"
run kvctl status --wait 2m
check

step 'Node 1 hands its data over, and leaves.'
run kvctl remove --timeout 1m --yes "$first"
run kvctl status --wait 2m
check
