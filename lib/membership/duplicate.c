/*
 * Stops this node if another one runs with the same identity (gossip.h, 7): one of the two
 * directories is a copy. Also stops it if its directory lacks synced writes (node/watermarks.h).
 *
 * Both nodes log an error, and the one whose session began later stops. It refuses requests,
 * ignores all messages and sends none, so it counts for no quorum and no vote. It also records that
 * its directory is a copy, so its next session joins as a new node (directory.h).
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/error.h"
#include "membership/impl.h"

#define TELL_NS KVI_MINUTE_NS /* between two log lines about the other node */

static void written(kvi_record_write *w, int err)
{
    const kvi_membership *m = w->user;

    if (err)
        kvi_membership_log(m, KV_LOG_ERROR, "record-not-written", kvi_log_text("record", "origin"),
                           kvi_log_text("error", kvi_error_name(err)));
}

/* Stops this node, and records that its directory is a copy. The recorded number is from no
 * checkpoint: it only has to differ from that of the directory. */
static void disown(kvi_membership *m)
{
    kvi_record_write *w = &m->directory_write;

    m->disowned = m->gone = true;
    (void)snprintf(m->why, sizeof m->why,
                   "the directory is an older copy of that of node %016" PRIx64
                   ": open the store again to join as a new node",
                   m->identity.node_id);
    m->port->cancel(m->user);
    /* A copy that is still joining has only the ring document that names its former node. */
    m->origin = (kvi_directory){~kvi_lsm_copy(m->lsm), m->ring ? 0 : m->origin.former,
                                m->origin.place, false, false};
    kvi_directory_encode(&m->origin, w->bytes.data);
    w->bytes.len = KVI_RECORD_DIRECTORY_LEN;
    w->done = written;
    w->user = m;
    kvi_record_begin(m, KVI_RECORD_DIRECTORY, w);
}

void kvi_duplicate_found(kvi_membership *m, uint64_t session_id, kvi_slice address, bool stop)
{
    char where[KVI_GOSSIP_ADDRESS_MAX + 1] = "";

    if (m->disowned || m->closing || (!stop && m->cluster->now_ns < m->duplicate_log_at))
        return;
    m->duplicate_log_at = m->cluster->now_ns + TELL_NS;
    if (address.len > 0)
        memcpy(where, address.data, address.len);
    kvi_membership_log(m, KV_LOG_ERROR, stop ? "directory-is-a-copy" : "copy-in-use",
                       kvi_log_id("of", m->identity.node_id), kvi_log_id("opening", session_id),
                       kvi_log_text("address", where));
    if (stop)
        disown(m);
}
