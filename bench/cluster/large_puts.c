/*
 * Puts large values beside a load; see the header for the contract.
 */
#include "cluster/large_puts.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/temp_store.h"
#include "system/base/base.h"

#define PERIOD_NS KVI_SECOND_NS
#define KEYS      5u

static void *put_all(void *user)
{
    static unsigned turn; /* continues from load to load */
    large_puts *p = user;
    const load *l = p->load;
    uint64_t begin = clock_ns() + l->warm_ns;
    kv_op op = KV_OP_INIT;
    op.flags = KV_OVERWRITE;
    for (uint64_t at = PERIOD_NS / 4; at < l->run_ns && p->err == KV_OK; at += PERIOD_NS) {
        char key[16];
        int len = snprintf(key, sizeof key, "large-%u", turn++ % KEYS);
        clock_sleep_until(begin + at);
        p->err = kv_put(p->db, key, (size_t)len, p->value, l->large_bytes, &op, NULL);
    }
    return NULL;
}

int large_puts_start(large_puts *p, kv *db, const load *l)
{
    *p = (large_puts){.db = db, .load = l};
    if (l->large_bytes == 0)
        return KV_OK;
    p->value = malloc(l->large_bytes);
    if (p->value == NULL)
        return KV_ENOMEM;
    record_value(p->value, l->large_bytes, l->seed, 0);
    if (pthread_create(&p->thread, NULL, put_all, p) == 0)
        return KV_OK;
    free(p->value);
    return KV_ENOMEM;
}

int large_puts_end(large_puts *p)
{
    if (p->value != NULL)
        pthread_join(p->thread, NULL);
    free(p->value);
    return p->err;
}
