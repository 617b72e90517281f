/*
 * The purpose of a restore, which kvctl restore records for the next kvctl serve. The rules of
 * kvctl.h hold.
 *
 * 1. The record is an empty file in the restored directory. It means that the next start needs
 *    KV_RESTORED. One node of several needs no record, because libkv knows a copy, and lets it
 *    join. An only member needs KV_REJOIN if it has seeds, because its cluster may have grown.
 * 2. The copy for a drill gets its new identity at once. So it cannot join the original cluster,
 *    even if another program opens it.
 */
#ifndef KVCTL_PURPOSE_H
#define KVCTL_PURPOSE_H

#include "kvctl.h"

typedef enum kvctl_purpose {
    KVCTL_FOR_UNKNOWN,
    KVCTL_FOR_NODE,
    KVCTL_FOR_CLUSTER,
    KVCTL_FOR_DRILL
} kvctl_purpose;

/** Records the purpose of the closed store in dir, durably. options: as for tool_open(). */
int kvctl_record_purpose(const char *dir, kv_options options, kvctl_purpose purpose);

/** Returns KVCTL_FOR_UNKNOWN if dir has no record. */
kvctl_purpose kvctl_recorded_purpose(const char *dir);

/** Removes the record of this purpose, durably. */
int kvctl_forget_purpose(const char *dir, kvctl_purpose purpose);

#endif
