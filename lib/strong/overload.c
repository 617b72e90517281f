/*
 * What a request to a strong keyspace gives up when it is late: rule 6 of strong.h.
 */
#include "base/error.h"
#include "strong/impl.h"

int kvi_strong_check_time(const kvi_strong *s)
{
    bool busy;

    if (!s->request || s->request->call == KVI_REQUEST_GET || s->first ||
        (kvi_strong_now(s) < s->reserve_ns && !(s->tries > 0 && kvi_strong_crowd_is_late(s))))
        return KV_OK;
    /* KV_EBUSY says that the value was not sent, and that no member need have failed. */
    busy = s->last == 0 && (s->crowd_ns || kvi_cluster_has_queue(s->job.cluster));
    return kvi_error_set(busy ? KV_EBUSY : KV_EUNAVAILABLE,
                         "cannot write the key in time: other writers of it were ahead, or its "
                         "replicas answered late; nothing was written");
}
