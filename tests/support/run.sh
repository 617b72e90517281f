#!/bin/sh
# Runs test programs and adds up their results.
#
#   tests/support/run.sh [-t SECONDS] [-a ARGS] [-c PROGRAMS] PROGRAM[:PARTS]...
#
# The programs start in the given order, in two lanes that run at the same time:
#
#   clock     the programs that -c names. They depend on the wall clock, so they must get a
#             processor whenever they ask. Few run at a time, at the caller's priority.
#   compute   all others. They run at a lower priority and in long time slices, and use the remaining
#             processor time.
#
# PARTS splits a program of tests/support/plain into this many processes. KVT_WRAPPER is a command
# that runs each program.
#
# The output of a program is printed when it has ended, so that outputs are not mixed. That of a
# single program is printed at once. Each program ends with Criterion's summary ("Synthesis:
# Tested: 5 | Passing: 4 | ..."), and prints a line for each skipped test (support/skip.h). A
# program that exits with an error but reports no failure (crash, leak, data race, time-out) counts
# as one failed test.
#
# The last line is "N passed, N failed". If tests were skipped, the line before it is "N skipped".
# The exit status is 1 if any test failed, or if there was none.

# number FIELD: prints the number after "FIELD: " in the last summary line of $log.
number() {
    sed 's/\x1b\[[0-9;]*m//g' "$log" | grep -a 'Synthesis: ' | tail -n 1 |
        sed -n "s/.*$1: \([0-9]*\).*/\1/p"
}

# run LOG PROGRAM [SHARE]: writes the output to LOG and to the standard output, and the numbers of
# passed, failed and skipped tests to LOG.count.
run() {
    log=$1
    shift
    begin=$(date +%s%N)
    # shellcheck disable=SC2086 # lists of words
    { timeout -k 10 "$limit" $KVT_WRAPPER "$1" $args $2 </dev/null; echo $? >"$log.status"; } 2>&1 |
        tee "$log"
    spent=$((($(date +%s%N) - begin) / 10000000))
    status=$(cat "$log.status")
    tested=$(number Tested)
    good=$(number Passing)
    good=${good:-0}
    bad=$((${tested:-0} - good))
    skipped=$(grep -ac '^\[skipped\] ' "$log")
    if [ "$status" -ne 0 ] && [ "$bad" -eq 0 ]; then
        bad=1
        [ "$status" -eq 124 ] && echo "$1: stopped after $limit seconds"
    elif [ -z "$tested" ]; then
        bad=1
        echo "$1: ended without a summary"
    fi
    printf '== %s: %d passed, %d failed, %d skipped, exit %d, %d.%02d s\n' "$*" "$good" "$bad" \
        "$skipped" "$status" $((spent / 100)) $((spent % 100))
    echo "$good $bad $skipped" >"$log.count"
}

# lane NAME AT_A_TIME NICENESS: runs the programs that the file $work/NAME lists.
lane() {
    [ -e "$work/$1" ] || return 0
    [ "$1" = clock ] || python3 -S "$(dirname "$0")/long_slices.py" 2>/dev/null # this subshell only
    awk -v prefix="$work/$1" '{ print prefix NR, $0 }' "$work/$1" |
        nice -n "$3" xargs -P "$2" -L 1 sh "$0" --one || echo 0 1 0 >"$work/lost.count"
}

if [ "${1:-}" = --one ]; then
    shift
    run "$@" >"$1.shown"
    exec flock "$work" cat "$1.shown"
fi

limit=900
args=
clock=
while getopts t:a:c: opt; do
    case $opt in
    t) limit=$OPTARG ;;
    a) args=$OPTARG ;;
    c) clock=$OPTARG ;;
    *) exit 2 ;;
    esac
done
shift $((OPTIND - 1))

work=$(mktemp -d "${TMPDIR:-/tmp}/kvt-run.XXXXXX") || exit 2
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
export limit args work

if [ $# -eq 1 ] && [ "$1" = "${1%:*}" ]; then
    run "$work/1" "$1"
else
    for program; do
        case " $clock " in
        *" ${program%:*} "*) list=$work/clock ;;
        *) list=$work/compute ;;
        esac
        case $program in
        *:*) seq -f "${program%:*} --share=%.0f/${program##*:}" "${program##*:}" ;;
        *) echo "$program" ;;
        esac >>"$list"
    done
    # A pipe instead of "&", which would make a lane ignore an interrupt.
    { lane clock "$(nproc)" 0 >&3 | lane compute "$(nproc)" 10; } 3>&1
fi

cat "$work"/*.count 2>/dev/null | awk '
    { passed += $1; failed += $2; skipped += $3 }
    END {
        none = passed + failed + skipped == 0
        if (none)
            print "no test has run"
        if (skipped > 0)
            printf "%d skipped\n", skipped
        printf "%d passed, %d failed\n", passed, failed
        exit failed > 0 || none
    }'
