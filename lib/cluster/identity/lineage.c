/*
 * The lineage of a directory; see the header for the contract.
 */
#include "cluster/identity/lineage.h"

#include <string.h>

#include "system/base/bytes.h"
#include "system/base/error.h"

enum { AT_UNLOGGED = 1, AT_NODE = 2, AT_ERA = 10, AT_DROPPED = 18, AT_SESSIONS = 26 };

#define SESSION_LEN 16u

static int decode(kvi_slice bytes, kvi_lineage *l)
{
    const uint8_t *p = kvi_slice_bytes(bytes);

    if (bytes.len < AT_SESSIONS || bytes.len > KVI_RECORD_LINEAGE_MAX ||
        (bytes.len - AT_SESSIONS) % SESSION_LEN != 0 || p[0] != KVI_RECORD_VERSION)
        return kvi_error_set(KV_ECORRUPT, "the record of the node's sessions is corrupt");
    l->unlogged = p[AT_UNLOGGED] != 0;
    l->node_id = kvi_get_u64(p + AT_NODE);
    l->era = kvi_get_u64(p + AT_ERA);
    l->dropped = kvi_get_u64(p + AT_DROPPED);
    for (size_t at = AT_SESSIONS; at < bytes.len; at += SESSION_LEN)
        l->sessions[l->count++] =
            (struct kvi_lineage_session){kvi_get_u64(p + at), kvi_get_u64(p + at + 8)};
    return KV_OK;
}

int kvi_lineage_read(kvi_lsm *lsm, const kvi_mem *mem, kvi_lineage *out)
{
    kvi_buf bytes;
    int err;

    *out = (kvi_lineage){.count = 0};
    kvi_buf_init(&bytes, mem);
    err = kvi_record_read(lsm, KVI_RECORD_LINEAGE, &bytes);
    if (!err)
        err = decode(kvi_buf_slice(&bytes), out);
    kvi_buf_deinit(&bytes);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

size_t kvi_lineage_encode(const kvi_lineage *l, uint8_t out[KVI_RECORD_LINEAGE_MAX])
{
    size_t at = AT_SESSIONS;

    out[0] = KVI_RECORD_VERSION;
    out[AT_UNLOGGED] = l->unlogged;
    kvi_put_u64(out + AT_NODE, l->node_id);
    kvi_put_u64(out + AT_ERA, l->era);
    kvi_put_u64(out + AT_DROPPED, l->dropped);
    for (uint32_t i = 0; i < l->count; i++, at += SESSION_LEN) {
        kvi_put_u64(out + at, l->sessions[i].id);
        kvi_put_u64(out + at + 8, l->sessions[i].end);
    }
    return at;
}

void kvi_lineage_begin(kvi_lineage *l, const kvi_node_identity *id, uint64_t last_seq,
                       bool restored)
{
    /* A restore from a backup raises the era number, to at least the session id. Session ids grow
     * with time, so a second restore of the same backup also gets a higher era. */
    uint64_t era = restored ? kvi_max_u64(l->era + 1, id->session_id) : l->era;

    if (restored || l->node_id != id->node_id)
        *l = (kvi_lineage){.node_id = id->node_id, .era = era};
    if (l->count > 0 && l->sessions[l->count - 1].end == UINT64_MAX)
        l->sessions[l->count - 1].end = last_seq;
}

void kvi_lineage_enter(kvi_lineage *l, uint64_t session_id)
{
    if (l->count > 0 && l->sessions[l->count - 1].id == session_id)
        return;
    if (l->count == KVI_LINEAGE_SESSIONS) {
        l->dropped = l->sessions[0].end;
        l->count--;
        memmove(l->sessions, l->sessions + 1, l->count * sizeof *l->sessions);
    }
    l->sessions[l->count++] = (struct kvi_lineage_session){session_id, UINT64_MAX};
}

bool kvi_lineage_lacks(const kvi_lineage *l, const kvi_wire_watermark *w)
{
    if (w->seq == 0 || w->era != l->era)
        return w->seq > 0 && w->era > l->era;
    for (uint32_t i = 0; i < l->count; i++)
        if (l->sessions[i].id == w->session_id)
            return w->seq > l->sessions[i].end;
    return w->seq > l->dropped;
}
