/*
 * The course of a command that changes a cluster by a plan. The rules of kvctl.h hold.
 */
#ifndef KVCTL_PLAN_H
#define KVCTL_PLAN_H

#include "cluster.h"

typedef struct kvctl_draft {
    kv *db;
    kvctl_members members;
    kvctl_policies policies; /* before the plan */
    kv_ring_change changes[KV_RING_CHANGES_MAX];
    kv_policy wanted[KV_RING_CHANGES_MAX]; /* for the changes to point to */
    kv_plan plan;
    kvctl_redundancy spaces; /* after the plan */
} kvctl_draft;

/** Opens the target, and shows, commits and follows a plan. fill turns the arguments of the command
 *  into the changes of the draft, and counts them in its plan. */
int kvctl_change_ring(kvctl *ctl, int (*fill)(kvctl *ctl, kvctl_draft *d));

#endif
