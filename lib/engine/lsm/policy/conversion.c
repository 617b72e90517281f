/*
 * The rate and the progress of a conversion; see the header for the contract.
 */
#include "engine/lsm/conversion.h"

#include "engine/lsm/engine.h"
#include "engine/lsm/policy/requested.h"
#include "system/base/retry.h"

/* Pause per re-encrypted byte, which limits the rate to 4 MiB per second. */
#define BYTE_NS        (KVI_SECOND_NS >> 22)
/* The delay before the first table is re-encrypted. A session that only changes the encryption key
 * thus rewrites no table. */
#define FIRST_PAUSE_NS KVI_SECOND_NS

/* The pauses between attempts while disk space or damage prevents re-encrypting a table. They are
 * long, because the obstacle may last for ever, and an idle device should rarely wake. */
static const kvi_backoff BLOCKED_PAUSES = {.first_ns = 60 * KVI_SECOND_NS,
                                           .max_ns = 360 * KVI_SECOND_NS};

uint64_t kvi_lsm_old_bytes(const kvi_lsm *l, const kvi_version *v)
{
    uint64_t from = kvi_crypt_newest_from(l->store.crypt), bytes = 0;

    if (from == 0 || (l->read_only && kvi_crypt_needs_change(l->store.crypt)))
        from = UINT64_MAX;
    for (uint32_t level = 0; l->store.crypt && level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            if (v->level[level].files[i]->number < from)
                bytes += v->level[level].files[i]->size;
    return bytes;
}

const kvi_version_file *kvi_lsm_old_table(const kvi_lsm *l, const kvi_version *v, bool damaged)
{
    for (uint32_t level = 0; l->store.crypt && level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            const kvi_version_file *f = v->level[level].files[i];

            if (kvi_crypt_lacks_key(l->store.crypt, f->number) &&
                (damaged || !atomic_load(&f->incomplete)))
                return f;
        }
    return NULL;
}

bool kvi_lsm_conversion_next_request(kvi_lsm *l, kvi_lsm_request *r)
{
    kvi_version *v = kvi_lsm_version_current(l);
    const kvi_version_file *f = kvi_lsm_old_table(l, v, false);

    *r = (kvi_lsm_request){.table = f ? f->number : 0};
    kvi_version_unref(v);
    return r->table != 0;
}

void kvi_lsm_conversion_start(kvi_lsm *l, const kvi_version *v)
{
    kvi_lsm_conversion *c = &l->conversion;

    atomic_store(&c->left, kvi_lsm_old_bytes(l, v));
    if (atomic_load(&c->left) == 0)
        c->due_ns = UINT64_MAX;
    else
        c->due_ns = c->overdue ? 0 : kvi_os_mono_ns(l->env.clock) + FIRST_PAUSE_NS;
}

uint64_t kvi_lsm_conversion_delay(const kvi_lsm *l)
{
    uint64_t due_ns = l->conversion.due_ns;

    if (due_ns == UINT64_MAX)
        return KVI_OS_STEP_NONE;
    return due_ns - kvi_min_u64(due_ns, kvi_os_mono_ns(l->env.clock));
}

void kvi_lsm_conversion_picked(kvi_lsm *l, const kvi_version *v, const kvi_lsm_pick *pick)
{
    uint64_t now = kvi_os_mono_ns(l->env.clock);

    if (pick->converts) {
        l->conversion.due_ns = now + kvi_lsm_pick_bytes(pick) * BYTE_NS;
        l->conversion.blocked = 0;
    } else if (kvi_lsm_old_bytes(l, v) == 0) {
        l->conversion.due_ns = UINT64_MAX;
    } else if (pick->level == KVI_LSM_PICK_NONE) {
        l->conversion.due_ns = now + kvi_backoff_ns(BLOCKED_PAUSES, l->conversion.blocked++);
        kvi_lsm_task_request(&l->clean_task); /* the clean task measures the disk space again */
    }
}

void kvi_lsm_conversion_deleted(kvi_lsm *l, uint64_t bytes, int err)
{
    if ((err == KV_OK || err == KV_ENOENT) && kvi_lsm_dir_sync(l, UINT64_MAX) == KV_OK)
        atomic_fetch_sub(&l->conversion.left, bytes);
    else
        atomic_fetch_add(&l->conversion.undeleted, bytes);
}
