/*
 * The writes that create and drop a keyspace; see the header for the contract.
 */
#include "api/space_change.h"

#include "system/base/bytes.h"
#include "system/base/hash.h"

/* A restore of the cluster starts a new era of the commit log. Two positions in one era are closer
 * than this, and positions in different eras almost never are. */
#define ERA_SPAN (UINT64_C(1) << 48)

kvi_slice kvi_api_own_key(uint8_t key[KVI_API_OWN_KEY_MAX], char what, kvi_slice name)
{
    key[0] = KVI_KEYSPACE_SERIAL;
    key[1] = KVI_KEYSPACE_OWN;
    key[2] = (uint8_t)what;
    if (name.len > 0)
        memcpy(key + 3, name.data, name.len);
    return kvi_slice_of(key, 3 + name.len);
}

kvi_slice kvi_api_space_record_encode(uint8_t value[KVI_KEYSPACE_RECORD_LEN],
                                      const kvi_api_space_record *r)
{
    value[KVI_KEYSPACE_VERSION_AT] = KVI_KEYSPACE_VERSION;
    kvi_put_u32(value + KVI_KEYSPACE_ID_AT, r->id);
    kvi_put_u64(value + KVI_KEYSPACE_TTL_AT, r->ttl_ms);
    return kvi_slice_of(value, KVI_KEYSPACE_RECORD_LEN);
}

bool kvi_api_space_record_decode(kvi_slice value, kvi_api_space_record *out)
{
    const uint8_t *p = value.data;

    if (value.len != KVI_KEYSPACE_RECORD_LEN || p[KVI_KEYSPACE_VERSION_AT] != KVI_KEYSPACE_VERSION)
        return false;
    out->id = kvi_get_u32(p + KVI_KEYSPACE_ID_AT);
    out->ttl_ms = kvi_get_u64(p + KVI_KEYSPACE_TTL_AT);
    return out->id >= KVI_KEYSPACE_NAMED && out->id != KVI_KEYSPACE_COPIES &&
           out->ttl_ms <= KV_TTL_MAX;
}

static kvi_slice encode_counter(uint8_t value[KVI_KEYSPACE_COUNTER_LEN], uint32_t next)
{
    value[KVI_KEYSPACE_VERSION_AT] = KVI_KEYSPACE_VERSION;
    kvi_put_u32(value + KVI_KEYSPACE_ID_AT, next);
    return kvi_slice_of(value, KVI_KEYSPACE_COUNTER_LEN);
}

static kvi_slice first_key_of(uint8_t key[KVI_API_PREFIX_MAX], uint32_t space)
{
    key[0] = KVI_KEYSPACE_SERIAL;
    return kvi_slice_of(key, 1 + kvi_keyspace_put_prefix(key + 1, space));
}

/* The first keyspace that is created after a restore skips some keyspace ids. The number of skipped
 * ids depends on the position in the commit log, so that two restores of the same backup do not
 * give out the same ids. */
uint32_t kvi_api_space_next_id(uint32_t counter, uint64_t version, uint64_t position)
{
    const uint32_t least = KVI_API_SPACE_SKIP_MAX / 2;

    if (position - version < ERA_SPAN || counter >= KVI_KEYSPACE_COPIES - KVI_API_SPACE_SKIP_MAX)
        return counter;
    return counter + least + (uint32_t)(kvi_mix64(position) % least);
}

void kvi_api_space_creation(kvi_api_space_change *c, kvi_slice name, const kvi_api_space_record *r,
                            uint32_t counter)
{
    kvi_slice record = kvi_api_own_key(c->record_key, KVI_KEYSPACE_RECORD_KEY, name);
    kvi_slice next = kvi_api_own_key(c->counter_key, KVI_KEYSPACE_COUNTER_KEY, (kvi_slice){});

    c->ops[0] = (kvi_lsm_op){KVI_KIND_PUT, record, kvi_api_space_record_encode(c->record, r), 0};
    c->ops[1] = (kvi_lsm_op){.kind = KVI_KIND_PUT, .key = kvi_api_marker_key(c->marker, r->id)};
    c->ops[2] = (kvi_lsm_op){KVI_KIND_PUT, next, encode_counter(c->counters[1], r->id + 1), 0};
    c->writes = (kvi_api_writes){
        .ops = c->ops, .count = 3, .guards = {{.key = record}, {.key = next}}, .needed = true};
    if (counter > KVI_KEYSPACE_NAMED)
        c->writes.guards[1].value = encode_counter(c->counters[0], counter);
}

void kvi_api_space_removal(kvi_api_space_change *c, kvi_slice name, const kvi_api_space_record *r)
{
    kvi_slice record = kvi_api_own_key(c->record_key, KVI_KEYSPACE_RECORD_KEY, name);

    c->ops[0] = (kvi_lsm_op){.kind = KVI_KIND_DELETE, .key = record};
    c->ops[1] = (kvi_lsm_op){.kind = KVI_KIND_DELETE, .key = kvi_api_marker_key(c->marker, r->id)};
    c->ops[2] = (kvi_lsm_op){KVI_KIND_DELETE_RANGE, first_key_of(c->bounds[0], r->id),
                             first_key_of(c->bounds[1], r->id + 1), 0};
    c->writes = (kvi_api_writes){.ops = c->ops,
                                 .count = 3,
                                 .guards = {{record, kvi_api_space_record_encode(c->record, r)}},
                                 .needed = true};
}
