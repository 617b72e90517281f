/*
 * What the commands share that look after the files of one store. kvctl.h has the conventions.
 */
#ifndef KVCTL_MAINTAIN_H
#define KVCTL_MAINTAIN_H

#include "kvctl.h"

/** Prints the result of a verification, after the word "verified" or another one. */
void kvctl_print_verified(const kvctl *ctl, const char *verb, const kv_verify_report *report);

#endif
