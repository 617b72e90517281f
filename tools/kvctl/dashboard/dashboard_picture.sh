#!/bin/sh
# Makes dashboard.png, the picture in the README, of a real cluster: three nodes take writes while a
# fourth one joins. It needs kvctl in PATH, `make deps-ci`, and pngquant.

set -eu
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
pids=
trap 'kill $pids; wait; rm -r "$work"' EXIT
cd "$work"

# serve NUMBER OPTION...
serve() {
    number=$1
    shift
    kvctl serve -d "n$number" -l "127.0.7.$number:7000" --key-file cluster.key --transfer-rate 1M "$@" 2>>log &
    pids="$pids $!"
}

# load KEYS
load() {
    head -c $(($1 * 300)) /dev/urandom | base64 -w 400 | sed 's/./,/16' |
        kvctl import --format csv --no-header - >>log 2>&1
}

export KVCTL_SEEDS=127.0.7.1:7000 KVCTL_KEY_FILE=cluster.key
kvctl keygen cluster.key
serve 1 --zone east --create
serve 2 --zone west -s $KVCTL_SEEDS
serve 3 --zone north -s $KVCTL_SEEDS
kvctl status --wait 1m >/dev/null
kvctl put hello world
kvctl dashboard --http 127.0.0.1:0 --interval 1s >url 2>>log &
pids="$pids $!"
for round in $(seq 40); do
    load $((500 + round % 10 * 100))
    sleep 0.3
done
serve 4 --zone south -s $KVCTL_SEEDS
(while load 500; do sleep 0.3; done) &
pids="$pids $!"
python3 "$here/../../../tests/support/browser.py" url <<'END'
press Tab
press Tab
press Tab
type hello
press Enter
until text('#replicas') && all('progress')[0].value > 0.3
shot page.png
END
pngquant --force --strip --output "$here/dashboard.png" 64 page.png
