/*
 * The legal transitions between the statuses of a node; see the header for the contract.
 */
#include "cluster/port/status.h"

#include "system/base/check.h"

#define TO(name) (1u << KVI_STATUS_##name)

void kvi_status_set(enum kvi_status *status, enum kvi_status to)
{
    static const uint8_t legal[] = {
        [KVI_STATUS_OPENING] = TO(JOINING) | TO(CHECKING) | TO(SERVING) | TO(OUT),
        [KVI_STATUS_JOINING] = TO(SERVING) | TO(OUT) | TO(DUPLICATE),
        [KVI_STATUS_CHECKING] = TO(BEHIND) | TO(SERVING) | TO(DUPLICATE),
        [KVI_STATUS_BEHIND] = TO(SERVING) | TO(OUT) | TO(DUPLICATE),
        [KVI_STATUS_SERVING] = TO(OUT) | TO(DUPLICATE),
        [KVI_STATUS_OUT] = TO(DUPLICATE),
        [KVI_STATUS_DUPLICATE] = 0,
    };

    KVI_ASSERT(legal[*status] & 1u << to);
    *status = to;
}
