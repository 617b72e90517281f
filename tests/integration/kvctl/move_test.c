/*
 * Runs the lines of "Moving a node" in man/kv_operations.md, as they are printed, but at free ports
 * and in the test's directory. The node that moves has created the cluster.
 */
#include "integration/kvctl/nodes.h"

#include "support/skip.h"
#include "support/tags.h"

#include <stdio.h>
#include <stdlib.h>

#define TEST(...) Test(kvctl_move, __VA_ARGS__, .init = kvt_nodes_begin, .fini = kvt_nodes_end)

/* Writes the shell blocks of that section of the manual to the files step1 and step2. */
#define EXTRACT                                                                                    \
    "sed 's/10\\.0\\.0\\.\\([14]\\):7000/$A\\1/g; s|/mnt/||g' \"$GUIDE\" | awk '/^## / { s = $0 }" \
    " /^```/ { on = s == \"## Moving a node\" && /sh$/; n += on; next }"                           \
    " on { print >(\"step\" n) }'"

/* $1 is the number of nodes. One bash runs all steps, and ends at the first command that fails. */
static const char SESSION[] =
    "set -e\n"
    "exec 3>&1 >&2\n"
    "trap 'kill $(jobs -p); wait' EXIT\n"
    "export KVCTL_SEEDS=$A1,$A2 KVCTL_KEY_FILE=cluster.key\n"
    "serve() { kvctl serve -s $KVCTL_SEEDS --key-file cluster.key \"$@\" & }\n"
    "members() { kvctl status | awk '$1 ~ /^[0-9a-f]+$/ && length($1) == 16 { print $1, $2, $3 }'"
    " | sort; }\n"
    "check() { kvctl get key; kvctl add -k strong counter 1; kvctl put --write-quorum all k v; }\n"

    "serve -d data -l $A1 --create --replicas $1; first=$!\n"
    "[ $1 = 1 ] || serve -d other -l $A2\n"
    "kvctl status --wait 1m\n"
    "kvctl put key value; kvctl keyspaces create strong --strong --replicas $1\n"
    "check >&3\n"
    "members >before\n"

    "kill $first; wait $first; mkdir large\n"
    ". ./step1; first=$!\n"
    "members | diff before -\n"
    "test ! -e data.old\n"
    "check >&3\n"

    ". ./step2\n"
    "wait $first\n"
    "kvctl status --wait 1m\n"
    "members >after\n"
    "{ wc -l <after; grep -c ' alive$' after; grep -c \" $A4 \" after; check; } >&3\n";

static void move_first_of(unsigned nodes, const char *expected)
{
    char *guide = realpath("man/kv_operations.md", NULL);
    FILE *session;

    cr_assert(guide, "run the test from the top of the source tree");
    setenv("GUIDE", guide, 1);
    free(guide);
    if (kvt_shell("command -v bash") != 0)
        SKIP("the machine has no bash");
    PRINTS("step1\nstep2\n", "%s && ls", EXTRACT);
    kvt_nodes_keygen();
    session = fopen(kvt_shell_path("session"), "w");
    cr_assert(session && fputs(SESSION, session) >= 0 && fclose(session) == 0);
    PRINTS(expected, "bash session %u", nodes);
    cr_assert_not(strstr(kvt_shell_last.err, "copy"), "%s", kvt_shell_last.err);
}

TEST(only_member_moves_to_another_disk_and_machine, TAGS(clock))
{
    move_first_of(1, "value1\nvalue2\n1\n1\n1\nvalue3\n");
}

TEST(first_of_two_moves_to_another_disk_and_machine, TAGS(clock))
{
    move_first_of(2, "value1\nvalue2\n2\n2\n1\nvalue3\n");
}
