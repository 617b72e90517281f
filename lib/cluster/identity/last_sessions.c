/*
 * Keeps the last known session of each other member across restarts of this node
 * (membership/membership.h).
 *
 * Each session of a node has a greater incarnation than the one before. So if a member runs with an
 * older image of its disk, the others notice it, even if all of them have restarted since. They
 * tell the outdated member, which then stops (duplicate.c).
 */
#include "cluster/identity/identity.h"
#include "system/base/bytes.h"
#include "system/base/error.h"

#define ITEM_LEN 20u /* node id, session id, incarnation */

#define RETRY_PAUSE_NS (10 * KVI_SECOND_NS)

int kvi_last_sessions_encode(const kvi_identity *me, kvi_buf *out)
{
    static const uint8_t version = KVI_RECORD_VERSION;
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(me->cluster->ring, &count);
    int err = kvi_buf_set(out, &version, 1);

    for (uint32_t i = 0; !err && i < count; i++) {
        uint8_t item[ITEM_LEN];
        uint64_t session_id;
        uint32_t incarnation;

        if (!kvi_gossip_last_session(me->local->gossip, members[i].node_id, &session_id,
                                     &incarnation))
            continue;
        kvi_put_u64(item, members[i].node_id);
        kvi_put_u64(item + 8, session_id);
        kvi_put_u32(item + 16, incarnation);
        err = kvi_buf_append(out, item, sizeof item);
    }
    return err;
}

int kvi_last_sessions_open(kvi_identity *me, kvi_lsm *lsm)
{
    kvi_buf bytes;
    int err;

    kvi_buf_init(&bytes, me->mem);
    err = kvi_record_read(lsm, KVI_RECORD_LAST_SESSIONS, &bytes);
    if (!err && (bytes.len % ITEM_LEN != 1 || bytes.data[0] != KVI_RECORD_VERSION))
        err = kvi_error_set(KV_ECORRUPT, "the record of other members' sessions is corrupt");
    for (size_t at = 1; !err && at < bytes.len; at += ITEM_LEN)
        kvi_gossip_set_past_session(me->local->gossip, kvi_get_u64(bytes.data + at),
                                    kvi_get_u64(bytes.data + at + 8),
                                    kvi_get_u32(bytes.data + at + 16));
    kvi_buf_deinit(&bytes);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

void kvi_last_sessions_changed(kvi_identity *me)
{
    me->last_sessions_at =
        kvi_min_u64(me->last_sessions_at, me->cluster->now_ns + KVI_LAST_SESSIONS_PERIOD_NS);
}

static void retry(kvi_identity *me)
{
    me->last_sessions_at = kvi_min_u64(me->last_sessions_at, me->cluster->now_ns + RETRY_PAUSE_NS);
}

static void written(kvi_record_write *w, int err)
{
    kvi_identity *me = w->user;

    me->last_sessions_writing = false;
    if (!err)
        return;
    kvi_local_note_unwritten(me->local, &me->last_sessions_unwritten, "openings",
                             kvi_error_name(err));
    /* Other errors are not retried, because the engine then refuses all writes. */
    if (err == KV_ENOSPC || err == KV_ENOMEM)
        retry(me);
}

static uint64_t due_ns(const void *module)
{
    const kvi_identity *me = module;

    return me->last_sessions_at;
}

static void tick(void *module)
{
    kvi_identity *me = module;
    kvi_record_write *w = &me->last_sessions_write;

    me->last_sessions_at =
        me->last_sessions_writing ? me->cluster->now_ns + KVI_LAST_SESSIONS_PERIOD_NS : UINT64_MAX;
    if (me->last_sessions_writing || !me->cluster->ring || kvi_local_is_out(me->local))
        return;
    if (kvi_last_sessions_encode(me, &w->bytes)) {
        retry(me);
        return;
    }
    me->last_sessions_writing = true;
    w->done = written;
    w->user = me;
    kvi_record_begin(me, KVI_RECORD_LAST_SESSIONS, w);
}

const kvi_timer kvi_last_sessions_timer = {.due_ns = due_ns, .run = tick};
