/*
 * Latencies and failures of requests; see the header for the contract.
 */
#include "api/latency.h"

static void add(kvi_api_store *s, enum kvi_api_latency_kind what, uint64_t begin)
{
    size_t own = (size_t)(kvi_api_own_shard(&s->counters) - s->counters.shards);

    kvi_histogram_add(&s->times[own % KVI_API_TIME_SHARDS].of[what],
                      kvi_os_mono_ns(s->env.clock) - begin);
}

KVI_COLD static void count_failure(kvi_api_store *s, bool reads, int err)
{
    enum kvi_api_counter counter;

    switch (err) {
    case KV_EUNAVAILABLE:
        counter = KVI_API_UNAVAILABLE;
        break;
    case KV_EUNCERTAIN:
        counter = KVI_API_UNCERTAIN;
        break;
    case KV_EBUSY:
        counter = KVI_API_BUSY;
        break;
    case KV_ECANCELED:
        counter = KVI_API_CANCELED;
        break;
    case KV_ECONFLICT:
        counter = KVI_API_CONFLICT;
        break;
    case KV_EIO:
    case KV_ECORRUPT:
    case KV_ENOSPC:
    case KV_EMFILE:
    case KV_ENOMEM:
        counter = KVI_API_STORAGE_FAILED;
        break;
    case KV_ESIBLINGS:
        counter = reads ? KVI_API_SIBLINGS_FOUND : KVI_API_SIBLINGS_REFUSED;
        break;
    default:
        return;
    }
    kvi_api_count(&s->counters, counter, 1);
}

void kvi_api_latency_record(kvi_api_store *s, enum kvi_api_latency_kind what, uint64_t begin,
                            int err)
{
    bool gets = what == KVI_API_TIME_GET;

    if (err && err != KV_ENOTFOUND)
        count_failure(s, gets, err);
    if (begin == KVI_API_UNTIMED)
        return;
    if (err == KV_OK || (gets && (err == KV_ENOTFOUND || err == KV_ESIBLINGS)))
        add(s, what, begin);
}

void kvi_api_latency_sum(const kvi_api_store *s, enum kvi_api_latency_kind what, kv_latency *out)
{
    for (size_t i = 0; i < KVI_API_TIME_SHARDS; i++)
        kvi_histogram_add_to(&s->times[i].of[what], out);
}
