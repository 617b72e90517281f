/*
 * Runs the lines of "A first walk" in man/kv_operations.md, as they are printed, but at free ports.
 */
#include "integration/kvctl/nodes.h"

#include "support/skip.h"
#include "support/tags.h"

#include <stdio.h>
#include <stdlib.h>

/* Writes the blocks to the files step1, step2, … */
#define EXTRACT                                                                                \
    "sed 's/127\\.0\\.0\\.1:700\\([1-6]\\)/$A\\1/g' \"$GUIDE\" | awk '/^## / { section = $0 }" \
    " /^```/ { on = section == \"## A first walk\" && /sh$/; n += on; next }"                  \
    " on { print >(\"step\" n) }'"

/* One bash runs all steps, and ends at the first command that fails. */
static const char SESSION[] =
    "set -e\n"
    "trap 'kill $(jobs -p); wait; cat nodes.log >&2' EXIT\n"
    "members() { kvctl status | awk '$3 == \"alive\" || $3 == \"dead\" { print $1 }' | sort; }\n"

    ". ./step1 >out1\n"
    "tail -n 1 out1; echo\n"

    ". ./step2 >out2\n"
    "grep -c ' primary ' out2\n"
    "members >before\n"

    ". ./step3 >&2\n"
    "members | comm -13 before - | wc -l\n"
    "members | wc -l\n"
    "kvctl repair >&2\n"
    "kvctl explain ann | grep -c ' primary .* value '\n"

    ". ./step4\n"
    "kvctl get --key-file new.key ann; echo\n"
    "kvctl get --key-file old.key --timeout 2s ann || echo refused $?\n"

    ". ./step5 >out5\n"
    "tail -n 1 out5; echo\n"
    "kvctl put ann Rome\n"
    "kvctl get ann; echo\n"
    "kvctl get -s $A1 ann; echo\n"
    "kvctl status -s $A1 --wait 1m | grep -c \"\\($A1\\|$A2\\|$A3\\)  *alive\"\n"
    "trap - EXIT\n"
    "nodes=$(jobs -p); kill $nodes; for n in $nodes; do wait $n; done\n"
    "sed -n '/Sanitizer\\|runtime error/,$p' nodes.log\n";

Test(kvctl_walk, steps_work_as_printed, TAGS(slow, clock), .init = kvt_nodes_begin,
     .fini = kvt_nodes_end)
{
    char *guide = realpath("man/kv_operations.md", NULL);
    FILE *session;

    cr_assert(guide, "run the test from the top of the source tree");
    setenv("GUIDE", guide, 1);
    free(guide);
#ifdef KV_WITHOUT_TLS
    SKIP("the library was built without TLS");
#endif
    if (kvt_shell("command -v bash") != 0)
        SKIP("the machine has no bash");
    PRINTS("step1\nstep2\nstep3\nstep4\nstep5\n", "%s && ls", EXTRACT);
    session = fopen(kvt_shell_path("session"), "w");
    cr_assert(session && fputs(SESSION, session) >= 0 && fclose(session) == 0);
    PRINTS("Paris\n"
           "3\n"
           "1\n3\n3\n"
           "Paris\nrefused 8\n"
           "Lima\nRome\nParis\n3\n",
           "bash session");
}
