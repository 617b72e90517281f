/*
 * The transitions and descriptions of a node's statuses; see the header for the contract.
 */
#include "cluster/port/status.h"

#include "system/base/base.h"
#include "system/base/check.h"

#define TO(name) (1u << KVI_STATUS_##name)

void kvi_status_set(enum kvi_status *status, enum kvi_status to)
{
    static const uint8_t legal[] = {
        [KVI_STATUS_OPENING] = TO(JOINING) | TO(CHECKING) | TO(MEETING) | TO(OUT),
        [KVI_STATUS_JOINING] = TO(MEETING) | TO(OUT) | TO(DUPLICATE),
        [KVI_STATUS_CHECKING] = TO(BEHIND) | TO(MEETING) | TO(DUPLICATE),
        [KVI_STATUS_BEHIND] = TO(MEETING) | TO(OUT) | TO(DUPLICATE),
        [KVI_STATUS_MEETING] = TO(SERVING) | TO(OUT) | TO(DUPLICATE),
        [KVI_STATUS_SERVING] = TO(MEETING) | TO(OUT) | TO(DUPLICATE),
        [KVI_STATUS_OUT] = TO(DUPLICATE),
        [KVI_STATUS_DUPLICATE] = 0,
    };

    KVI_ASSERT(legal[*status] & 1u << to);
    *status = to;
}

unsigned kvi_status_waits_for(enum kvi_status status)
{
    static const uint8_t waits_for[] = {
        [KVI_STATUS_JOINING] = KV_WAITS_FOR_SEED, [KVI_STATUS_CHECKING] = KV_WAITS_FOR_CHECK,
        [KVI_STATUS_BEHIND] = KV_WAITS_FOR_RING,  [KVI_STATUS_MEETING] = KV_WAITS_FOR_PEERS,
        [KVI_STATUS_OUT] = KV_WAITS_FOR_OPERATOR, [KVI_STATUS_DUPLICATE] = KV_WAITS_FOR_OPERATOR,
    };

    return waits_for[status];
}

const char *kvi_status_describe_wait(uint64_t waits_for)
{
    switch (waits_for) {
    case KV_WAITS_FOR_CHECK:
        return "has started, and waits for the members or its seeds to confirm its directory";
    case KV_WAITS_FOR_RING:
        return "has started from an old directory, and awaits the newer ring document";
    case KV_WAITS_FOR_PEERS:
        return "has started, and has not yet heard from all members";
    case KV_WAITS_FOR_COPY:
        return "does not serve yet, because its copy of the data is incomplete or from a backup";
    default:
        return NULL;
    }
}
