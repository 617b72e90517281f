/*
 * Work at each member of a cluster, and its results: see maintain.h.
 */
#include "maintain.h"
#include "cluster.h"

#include <stdarg.h>
#include <stdlib.h>

#define TIME_LIMIT_MS (3600 * 1000)

static bool is_gone(const kv_member *m)
{
    return m->state == KV_MEMBER_LOST || (m->state == KV_MEMBER_DEAD && m->partitions == 0);
}

static int visit(const kvctl *ctl, const char *task, const kvctl_members *members,
                 kvctl_member_fn *work, const kv_op *op)
{
    int first = KVCTL_OK;

    for (size_t i = 0; i < members->count; i++) {
        int code;

        kvctl_progress(task, i, members->count, "nodes");
        code = is_gone(&members->at[i]) ? KVCTL_OK : work(ctl, &members->at[i], op);
        first = first != KVCTL_OK ? first : code;
    }
    return first;
}

int kvctl_each_member(kvctl *ctl, const char *task, kvctl_member_fn *work)
{
    const char *name = kvctl_value(ctl, "node");
    uint64_t limit_ms = TIME_LIMIT_MS;
    kvctl_members members = {0};
    const kv_member *only = NULL;
    kv_op op = KV_OP_INIT;
    kv *db = NULL;
    int code = kvctl_duration(ctl, "time-limit", UINT32_MAX, &limit_ms);

    op.timeout_ms = (uint32_t)limit_ms;
    if (code == KVCTL_OK)
        code = kvctl_open(ctl, KVCTL_WRITE, &db);
    if (code == KVCTL_OK)
        code = kvctl_list_members(db, &members);
    if (code == KVCTL_OK && name)
        code = kvctl_find_member(&members, name, KVCTL_LIVING_ONE, &only);
    if (code == KVCTL_OK)
        code = only ? work(ctl, only, &op) : visit(ctl, task, &members, work, &op);
    free(members.at);
    return code;
}

void kvctl_print_outcome(const kvctl *ctl, const kv_member *member, json_t *object,
                         const char *format, ...)
{
    va_list list;

    kvctl_progress_end();
    if (ctl->json) {
        if (member)
            json_object_set_new(object, "member", kvctl_json_member(member));
        kvctl_print_json(object);
    } else {
        if (member) {
            kvctl_print_text(stdout, member->address);
            fputs(": ", stdout);
        }
        va_start(list, format);
        vprintf(format, list);
        va_end(list);
        putchar('\n');
        json_decref(object);
    }
    fflush(stdout); /* the next member may take long */
}
