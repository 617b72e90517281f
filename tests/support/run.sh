#!/bin/sh
# Runs test programs on all processors, and adds up their results.
#
#   tests/support/run.sh PROGRAM...
#
# Uses these variables:
#
#   TAGS          the tags that a test must have, or with "-" must not have (tests/support/tags.h)
#   SHARE         "k/n": only one test of every n
#   ARGS          arguments of each program
#   JOBS          the number of processors
#   LIMIT_S       the time limit of a process
#   KVT_WRAPPER   a command that runs each program
#
# Several processes share the tests of a program. The tests with the tag `clock` run after all others, because they fail
# if they wait too long for a processor. They mostly sleep, so two of them run on each processor.
#
# The output of a process is printed when it has ended, so that outputs are not mixed. It ends with Criterion's summary
# ("Synthesis: Tested: 5 | Passing: 4 | ..."), and has a line for each skipped test (support/skip.h). A process that
# exits with an error but reports no failure (crash, leak, data race, timeout) counts as one failed test.
#
# The last line is "N passed, N failed". If tests were skipped, the line before it is "N skipped". The exit status is 1
# if any test failed, or if there was none.

set -f
: "${JOBS:=$(nproc)}" "${LIMIT_S:=1200}" "${SHARE:=1/1}"

# number FIELD: prints the number after "FIELD: " in the last summary line of $log.
number() {
    sed 's/\x1b\[[0-9;]*m//g' "$log" | grep -a 'Synthesis: ' | tail -n 1 | sed -n "s/.*$1: \([0-9]*\).*/\1/p"
}

# one PROGRAM SHARE: runs one process, and adds the numbers of its passed, failed and skipped tests to $work/counts.
one() {
    log=$work/$$.log
    begin=$(date +%s)
    # shellcheck disable=SC2086 # lists of words
    KVT_SHARE=$2 timeout --foreground -k 10 "$LIMIT_S" $KVT_WRAPPER "$1" -j1 $ARGS </dev/null >"$log" 2>&1
    status=$?
    tested=$(number Tested)
    good=$(number Passing)
    bad=$((${tested:-0} - ${good:=0}))
    skipped=$(grep -ac '^\[skipped\] ' "$log")
    [ "$status" -ne 124 ] || echo "$1: stopped after $LIMIT_S seconds" >>"$log"
    [ -n "$tested" ] || echo "$1: ended without a summary" >>"$log"
    ! grep -aq 'Assertion Failed' "$log" || status=1 # Criterion lets a test pass whose .fini fails
    if [ "$bad" -eq 0 ] && { [ "$status" -ne 0 ] || [ -z "$tested" ]; }; then bad=1; fi
    echo "$good $bad $skipped" >>"$work/counts"
    [ $((good + bad + skipped)) -gt 0 ] || return 0
    echo "== $1 $2: $good passed, $bad failed, $skipped skipped, exit $status, $(($(date +%s) - begin)) s" >>"$log"
    flock "$work" grep -av 'Synthesis: ' "$log"
}

# lane TAG AT_A_TIME PROGRAM...: runs the tests with or without a tag. Their times differ, so there are more shares than
# processes.
lane() {
    tag=$1 at_a_time=$2 parts=${SHARE#*/}
    shift 2
    shares=$((parts * (JOBS == 1 ? 1 : 4 * JOBS)))
    for program; do
        seq -f "$program %.0f/$shares" "${SHARE%/*}" "$parts" "$shares"
    done | KVT_TAGS="$TAGS $tag" xargs -r -P "$at_a_time" -L 1 sh "$0" --one || echo 0 1 0 >>"$work/counts"
}

if [ "${1:-}" = --one ]; then
    one "$2" "$3"
    exit
fi

work=$(mktemp -d "${TMPDIR:-/tmp}/kvt-run.XXXXXX") || exit 2
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
export LIMIT_S work
: >"$work/counts"

lane -clock "$JOBS" "$@"
lane clock $((2 * JOBS)) "$@"

awk '
    { passed += $1; failed += $2; skipped += $3 }
    END {
        none = passed + failed + skipped == 0
        if (none)
            print "no test has run"
        if (skipped > 0)
            printf "%d skipped\n", skipped
        printf "%d passed, %d failed\n", passed, failed
        exit failed > 0 || none
    }' "$work/counts"
