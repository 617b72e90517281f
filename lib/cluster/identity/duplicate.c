/*
 * Stops this node if another one runs with the same identity: one of the two
 * directories is a copy. Also stops it if its directory lacks synced writes
 * (identity/watermarks.h).
 *
 * Both nodes log an error, and the one whose session began later stops. The stopped node refuses
 * requests, ignores all messages and sends none, so it counts for no quorum and no vote. It also
 * records that its directory is a copy, so its next session joins as a new node (directory.h).
 */
#include <inttypes.h>
#include <string.h>

#include "cluster/identity/identity.h"
#include "system/base/error.h"

/* Least time between two log lines about the other node that has this node's id. */
#define LOG_PERIOD_NS KVI_MINUTE_NS

static void written(kvi_record_write *w, int err)
{
    const kvi_identity *me = w->user;

    if (err)
        kvi_local_log(me->local, KV_LOG_ERROR, "record-not-written",
                      kvi_log_text("record", "origin"), kvi_log_text("error", kvi_error_name(err)));
}

/* Stops this node, and marks its directory as a copy: it records the bitwise complement of the
 * directory's copy number, kvi_lsm_copy(), so that the next session finds a mismatch. */
static void stop_as_duplicate(kvi_identity *me)
{
    kvi_record_write *w = &me->directory_write;

    kvi_status_set(&me->cluster->status, KVI_STATUS_DUPLICATE);
    kvi_local_set_why(me->local,
                      "the directory is an older copy of that of node %016" PRIx64
                      ": open the store again, without KV_RESTORED, to join as a new node",
                      me->cluster->self);
    me->local->port->cancel(me->local->user);
    /* If this node runs on a copied directory and is still joining, keep its former node id on
     * record, because its ring document lacks the new id. */
    me->directory = (kvi_directory){.copy = ~me->copy_number,
                                    .former = me->cluster->ring ? 0 : me->directory.former,
                                    .birth_mark = me->directory.birth_mark};
    kvi_directory_encode(&me->directory, w->bytes.data);
    w->bytes.len = KVI_RECORD_DIRECTORY_LEN;
    w->second = kvi_buf_slice(&me->opened);
    w->second_letter = KVI_RECORD_RING;
    w->done = written;
    w->user = me;
    kvi_record_begin(me, KVI_RECORD_DIRECTORY, w);
}

void kvi_duplicate_found(kvi_identity *me, uint64_t session_id, kvi_slice address, bool stop)
{
    char where[KVI_GOSSIP_ADDRESS_MAX + 1] = "";

    if (me->cluster->status == KVI_STATUS_DUPLICATE || me->local->closing ||
        (!stop && me->cluster->now_ns < me->duplicate_log_at))
        return;
    me->duplicate_log_at = me->cluster->now_ns + LOG_PERIOD_NS;
    if (address.len > 0)
        memcpy(where, address.data, address.len);
    kvi_local_log(me->local, KV_LOG_ERROR, stop ? "directory-is-a-copy" : "copy-in-use",
                  kvi_log_id("of", me->cluster->self), kvi_log_id("opening", session_id),
                  kvi_log_text("address", where));
    if (stop)
        stop_as_duplicate(me);
}

void kvi_duplicate_outdated(kvi_identity *me, uint64_t session_id, const char *address,
                            bool was_old)
{
    if (!was_old)
        kvi_buf_clear(&me->opened);
    kvi_duplicate_found(me, session_id, kvi_slice_of_text(address), true);
}
