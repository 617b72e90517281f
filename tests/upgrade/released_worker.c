/*
 * A node process that uses only the public header. `make upgrade` builds it with the kv.h and the
 * shared library of each release: see procs_start().
 */
#include "integration/processes/node_program.h"

static int open_store(const procs_setup *setup, const char *path, kv_options *o, kv **out)
{
    (void)setup;
    return kv_open(path, o, out);
}

int main(void)
{
    static const procs_node_kind kind = {open_store, NULL, NULL};

    return procs_node_main(&kind);
}
