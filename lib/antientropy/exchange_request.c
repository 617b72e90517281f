/*
 * The one request of an exchange that is in flight: for sums, for the digests of keys, or for a
 * page of objects. It is built from the state of the exchange each time it is sent; see exchange.h.
 */
#include "antientropy/exchange.h"

static int put_spans(const kvi_exchange *s, kvi_buf *out)
{
    int err = KV_OK;

    for (uint32_t i = 0; i < s->asked_count && !err; i++) {
        const kvi_exchange_range *range = &s->asked[i];
        unsigned bits = s->asked_levels[i] - range->level;
        kvi_wire_span span = {range->space, s->asked_levels[i], range->index << bits, 1u << bits};

        err = kvi_wire_spans_put(out, &span);
    }
    return err;
}

static void put_keys_request(const kvi_exchange *s, kvi_wire_message *m)
{
    const kvi_exchange_keys *k = &s->keys;

    m->kind = KVI_WIRE_DIGESTS;
    m->u.digests = (kvi_wire_digests){.id = s->id,
                                      .space = k->space,
                                      .token_from = k->token_from,
                                      .token_to = k->token_to,
                                      .key_after = kvi_buf_slice(&k->after),
                                      .limit = KVI_DIGESTS_LIMIT_MAX};
}

static void put_fetch_request(const kvi_exchange *s, kvi_wire_message *m)
{
    const kvi_exchange_fetch *f = &s->fetch;

    m->kind = KVI_WIRE_SCAN;
    m->u.scan = (kvi_wire_scan){.id = s->id,
                                .space = f->space,
                                .token_from = f->token_from,
                                .token_to = f->token_to,
                                .key_after = kvi_buf_slice(&f->after),
                                .limit = KVI_EXCHANGE_FETCH_KEYS,
                                .bytes = KVI_EXCHANGE_FETCH_BYTES};
}

void kvi_exchange_repeat_request(kvi_exchange *s)
{
    kvi_effects *e = s->replica->effects;
    kvi_wire_message m = {0};
    kvi_buf spans;
    int err = KV_OK;

    kvi_buf_init(&spans, s->replica->mem);
    if (s->fetch.active) {
        put_fetch_request(s, &m);
    } else if (s->keys.active) {
        put_keys_request(s, &m);
    } else {
        m.kind = KVI_WIRE_TREE;
        m.u.tree.id = s->id;
        m.u.tree.epoch = kvi_ring_epoch(s->replica->cluster->ring);
        err = put_spans(s, &spans);
        m.u.tree.spans = (kvi_wire_items){s->asked_count, kvi_buf_slice(&spans)};
    }
    if (!err) /* otherwise it is sent later */
        e->ops->send(e, s->peer, &m);
    kvi_buf_deinit(&spans);
    kvi_retry_sent(&s->resend, KVI_EXCHANGE_BACKOFF, s->replica->cluster, s->peer);
}

void kvi_exchange_send_request(kvi_exchange *s)
{
    s->id = kvi_replica_new_id(s->replica);
    kvi_retry_reset(&s->resend);
    kvi_exchange_repeat_request(s);
}
