/*
 * Every public call of an ordered store that can fail, as a step on a stage (sample_store.h). The
 * preparation runs without failures. Then the call runs while memory or the disk fail.
 *
 * 1. A call that fails must leave its outputs unchanged. Otherwise the step returns KVT_DEED_WRONG
 *    and sets the reason.
 * 2. The step adds its writes to the history, and does not settle them.
 */
#ifndef KVT_SIM_DEEDS_H
#define KVT_SIM_DEEDS_H

#include "sim/engine/sample_store.h"

#define KVT_DEED_WRONG 1

typedef struct kvt_deed {
    const char *name;
    void (*before)(kvt_stage *g); /* preparation; NULL: only opens the store */
    int (*act)(kvt_stage *g);
    int expected; /* result without failures */
    bool opens;   /* the store is closed before the call */
    bool judges;  /* data that cannot be read count as damaged */
    bool durable; /* afterwards all acknowledged writes survive a power loss */
} kvt_deed;

extern const kvt_deed kvt_deeds[];
extern const size_t kvt_deed_count;

#endif
