/*
 * What the commands share that look after the files of a store, or of each member of a cluster. The
 * rules of kvctl.h hold.
 */
#ifndef KVCTL_MAINTAIN_H
#define KVCTL_MAINTAIN_H

#include "kvctl.h"

/* clang-format off */
#define KVCTL_MEMBER_OPTIONS \
    {"node", 0, "NODE", "in a cluster: only the member with this id or address"}, \
    {"time-limit", 0, "DURATION", "in a cluster: the timeout for each member (1h)"}
/* clang-format on */

typedef int kvctl_member_fn(const kvctl *ctl, const kv_member *member, const kv_op *op);

/** Opens the cluster as ctl->store, and calls work for one member after the other. It goes on after
 *  a failure, and returns the first one. Members that are gone for good are left out. */
int kvctl_each_member(kvctl *ctl, const char *task, kvctl_member_fn *work);

/** Prints a result: with --json the object, otherwise the text. Both name the member, unless that
 *  is NULL. Releases the object. */
KVCTL_PRINTF(4, 5)
void kvctl_print_outcome(const kvctl *ctl, const kv_member *member, json_t *object,
                         const char *format, ...);

/** Prints the result of a verification, after the word "verified" or another one. */
void kvctl_print_verified(const kvctl *ctl, const kv_member *member, const char *verb,
                          const kv_verify_report *report);

/** Shows the progress of kv_compact(), as its callback (compact.c). */
int kvctl_show_compaction(void *user, const kv_compact_report *r);

#endif
