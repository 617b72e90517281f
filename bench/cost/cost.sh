#!/bin/sh
# Counts the instructions of a request to a cluster of three, outside the kernel and in all nodes together.
# Counts how often a large value is copied.
# Fails if a figure is 5 % above its baseline, the last column of its table in bench/RESULTS.md.
#
#   bench/cost/cost.sh KV_COST KV_COPIES   the programs of kv_cost.c; `make bench-cost` builds and passes them
#   KEEP=DIR                          keeps a profile of each load, for callgrind_annotate
#
# The table holds for one compiler and one kind of processor. With others the figures are only printed.

set -eu
program=$1
copies=$2
results=$(dirname "$0")/../RESULTS.md
command -v valgrind >/dev/null || { echo 'cost: valgrind is missing: make deps-ci installs it' && exit 1; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# callgrind counts each byte of "rep stosb" and "rep movsb" as an instruction, so the C library must not use them.
export GLIBC_TUNABLES=glibc.cpu.x86_rep_stosb_threshold=0x10000000:glibc.cpu.x86_rep_movsb_threshold=0x10000000
export LD_BIND_NOW=1

for loads in 'put get put1 get1 sync cput' 'lput lget' 'sput sget'; do
    dir=$(mktemp -d "$work/XXXXXX")
    # shellcheck disable=SC2086 # a list of words
    valgrind -q --tool=callgrind --instr-atstart=no --callgrind-out-file="$dir.out" "$program" "$dir" $loads
    for load in $loads; do
        profile=$(grep -l "^desc: Trigger: Client Request: $load " "$dir.out"*)
        [ -z "${KEEP-}" ] || cp "$profile" "$KEEP/$load.callgrind"
        awk -v load="$load" '/^desc: Trigger/ { requests = $NF } /^totals:/ { printf "%s %d instructions\n", load, $2 / requests }' \
            "$profile" >>"$work/figures"
    done
done
"$copies" "$(mktemp -d "$work/XXXXXX")" bigput bigget >>"$work/figures"

case "$(${CC:-cc} -dM -E - </dev/null | awk '/__clang__/ { c = "clang" } / __GNUC__ / { v = $3 } END { print c v }') $(uname -m)" in
'16 x86_64') judged=1 ;;
*) judged= ;;
esac

awk -F '[ |`]+' -v judged="$judged" '
    FNR == NR {
        if ($0 ~ /^\| `[a-z1]+` \|.*\| [0-9,.]+ \|$/) {
            gsub(/,/, "", $(NF - 1))
            recorded[$2] = $(NF - 1)
        }
        next
    }
    {
        fails = judged && (!($1 in recorded) || $2 > 1.05 * recorded[$1])
        printf "%-6s %7s %s; recorded: %7s%s\n", $1, $2, $3, recorded[$1], fails ? "  [FAIL] above the bar" : ""
        failed += fails
    }
    END {
        if (judged)
            print FNR - failed " passed, " failed " failed"
        else
            print "the recorded figures are those of gcc 16 on x86-64\n0 passed, 0 failed\n" FNR " skipped"
        exit failed > 0
    }' "$results" "$work/figures"
