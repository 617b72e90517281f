/*
 * Detects copied directories; see the header for the contract.
 */
#include "cluster/identity/directory.h"

#include <string.h>

#include "cluster/ring/ring.h"
#include "system/base/bytes.h"
#include "system/base/error.h"

void kvi_directory_encode(const kvi_directory *o, uint8_t out[KVI_RECORD_DIRECTORY_LEN])
{
    out[0] = KVI_RECORD_VERSION;
    kvi_put_u64(out + 1, o->copy);
    kvi_put_u64(out + 9, o->former);
}

void kvi_directory_encode_birth_mark(const kvi_directory *o, uint8_t out[KVI_RECORD_BIRTH_MARK_LEN])
{
    out[0] = KVI_RECORD_VERSION;
    kvi_put_u64(out + 1, o->birth_mark);
}

int kvi_directory_read_numbers(kvi_lsm *lsm, const kvi_mem *mem, char letter, uint64_t *numbers,
                               size_t count)
{
    kvi_buf bytes;
    int err;

    kvi_buf_init(&bytes, mem);
    err = kvi_record_read(lsm, letter, &bytes);
    if (!err && (bytes.len != 1 + 8 * count || bytes.data[0] != KVI_RECORD_VERSION))
        err = kvi_error_set(KV_ECORRUPT, "the record of the node's origin is corrupt");
    for (size_t i = 0; !err && i < count; i++)
        numbers[i] = kvi_get_u64(bytes.data + 1 + 8 * i);
    kvi_buf_deinit(&bytes);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

/* Reads the records that identify the directory. The numbers of a missing record are 0.
 * kvi_lsm_copy() also returns 0 for a directory that is not a checkpoint. */
static int read_directory(kvi_lsm *lsm, const kvi_mem *mem, kvi_directory *out)
{
    uint64_t numbers[2] = {0, 0}, birth_mark = 0;
    int err = kvi_directory_read_numbers(lsm, mem, KVI_RECORD_DIRECTORY, numbers, 2);

    if (!err)
        err = kvi_directory_read_numbers(lsm, mem, KVI_RECORD_BIRTH_MARK, &birth_mark, 1);
    if (!err)
        *out = (kvi_directory){.copy = numbers[0], .former = numbers[1], .birth_mark = birth_mark};
    return err;
}

int kvi_directory_read_ring(kvi_lsm *lsm, const kvi_mem *mem, kvi_ring **out)
{
    kvi_buf bytes;
    int err;

    *out = NULL;
    kvi_buf_init(&bytes, mem);
    err = kvi_record_read(lsm, KVI_RECORD_RING, &bytes);
    if (!err)
        err = kvi_ring_decode(mem, kvi_buf_slice(&bytes), out);
    kvi_buf_deinit(&bytes);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

typedef struct directory {
    uint64_t copy, birth_mark; /* its current kvi_lsm_copy() and kvi_lsm_birth_mark() */
    bool gone;                 /* the directory's node was removed from the cluster */
} directory;

static bool marks_differ(const kvi_directory *o, const directory *here)
{
    return o->birth_mark > KVI_DIRECTORY_NO_MARK && here->birth_mark != 0 &&
           o->birth_mark != here->birth_mark;
}

static bool is_copy(const kvi_ring *ring, const kvi_directory *o, const kvi_directory_options *ask,
                    uint64_t node_id, const directory *here)
{
    const kvi_ring_member *self = ring ? kvi_ring_member_of(ring, node_id) : NULL;

    return o->copy != here->copy ||
           (marks_differ(o, here) && self && strcmp(self->address, ask->address) != 0);
}

/* Returns true if an earlier session stopped as a duplicate of another node. Such a session leaves
 * the bitwise complement of kvi_lsm_copy() in the directory's identity record, as a marker
 * (duplicate.c). */
static bool was_called_a_copy(const kvi_directory *o, const directory *here)
{
    return here->copy == ~o->copy;
}

/* Returns true if the cluster may have more members than the ring document shows. That is so if
 * another node has reported this one as a duplicate or as removed, or if the directory has had
 * another node id. */
static bool was_contradicted(const kvi_directory *o, const directory *here)
{
    return was_called_a_copy(o, here) || here->gone || o->former != 0;
}

/* Returns true if the directory is the original, but a salvage has dropped some of its files. A
 * salvage changes kvi_lsm_copy() but, unlike copying, keeps the creation time in birth_mark. */
static bool is_salvaged(const kvi_directory *o, const directory *here)
{
    return here->birth_mark != 0 && here->birth_mark == o->birth_mark && here->copy != o->copy &&
           !was_called_a_copy(o, here);
}

static int decide(const kvi_ring *ring, const kvi_os_env *env, const kvi_directory_options *ask,
                  const directory *here, kvi_node_identity *id, kvi_directory *o)
{
    uint32_t members = 0;
    uint64_t was = id->node_id, former;
    const kvi_ring_member *self = ring ? kvi_ring_member_of(ring, was) : NULL;
    int err;

    if (ring)
        (void)kvi_ring_members(ring, &members);
    if (!ring || (self && self->weight > 0))
        /* The former id is needed only until the new node id has weight in the ring. */
        o->former = 0;
    if (ask->restored && o->former && !self)
        id->node_id = o->former;
    if (ask->restored ||
        (members == 1 && ask->address && !ask->rejoins && !was_contradicted(o, here))) {
        bool unchecked = !ask->restored && self && !is_salvaged(o, here) &&
                         (o->copy != here->copy || marks_differ(o, here));

        *o = (kvi_directory){.copy = unchecked ? o->copy : here->copy,
                             .birth_mark = o->birth_mark,
                             .unchecked = unchecked,
                             .needs_new_uuid =
                                 unchecked && strcmp(self->address, ask->address) != 0};
        return KV_OK;
    }
    if (!ask->address || !(is_copy(ring, o, ask, id->node_id, here) || here->gone))
        return KV_OK;
    err = kvi_identity_draw(env, &id->node_id);
    if (err)
        return err;
    former = !ring ? 0 : o->former && !self ? o->former : was;
    *o = (kvi_directory){.copy = here->copy,
                         .former = former,
                         .birth_mark = o->birth_mark,
                         .salvaged = former == was && is_salvaged(o, here)};
    kvi_os_log(env, KV_LOG_WARN, "joins-as-copy", kvi_log_id("of", was),
               kvi_log_id("node", id->node_id));
    return KV_OK;
}

int kvi_directory_check(kvi_lsm *lsm, const kvi_os_env *env, const kvi_directory_options *ask,
                        kvi_node_identity *id, kvi_directory *out)
{
    kvi_node_identity next = *id;
    directory here = {kvi_lsm_copy(lsm), 0, false};
    uint64_t epoch = 0;
    kvi_directory o;
    kvi_ring *ring;
    int err = read_directory(lsm, env->mem, &o);

    if (!err)
        err = kvi_directory_read_numbers(lsm, env->mem, KVI_RECORD_REMOVED, &epoch, 1);
    here.gone = epoch != 0;
    if (!err && ask->address)
        err = kvi_lsm_birth_mark(lsm, o.birth_mark, &here.birth_mark);
    if (err)
        return err;
    err = kvi_directory_read_ring(lsm, env->mem, &ring);
    if (err)
        return err;
    err = decide(ring, env, ask, &here, &next, &o);
    kvi_ring_free(ring);
    if (err)
        return err;
    o.own_birth_mark = here.birth_mark != 0 ? here.birth_mark : o.birth_mark;
    if ((ask->address || ask->client) && o.own_birth_mark == 0)
        o.own_birth_mark = KVI_DIRECTORY_NO_MARK;
    if (!o.unchecked)
        o.birth_mark = o.own_birth_mark;
    *id = next;
    *out = o;
    return KV_OK;
}
