/*
 * The passes over all tables; see the header for the contract.
 */
#include "cluster/repair/scrub.h"

#include "cluster/port/scan_budget.h"
#include "system/base/bytes.h"
#include "system/base/check.h"

static const kvi_backoff SAVE = {.first_ns = KVI_MINUTE_NS, .max_ns = KVI_HOUR_NS};

void kvi_scrub_init(kvi_scrub *s, kvi_identity *identity, kvi_storage *storage)
{
    s->identity = identity;
    s->cluster = identity->cluster;
    s->storage = storage;
    s->pass_ns = s->cluster->now_ns + KVI_SCAN_VERIFY_FIRST_NS;
    s->saved[0] = KVI_RECORD_VERSION;
    kvi_retry_tried(&s->save, SAVE, s->pass_ns);
    kvi_buf_init(&s->write.bytes, identity->mem);
}

void kvi_scrub_deinit(kvi_scrub *s)
{
    KVI_ASSERT(!s->busy && !s->saving);
    kvi_lsm_scrubber_stop(&s->scrubber);
    kvi_buf_deinit(&s->write.bytes);
}

void kvi_scrub_open(kvi_scrub *s, kvi_trees *trees, kvi_lsm *lsm)
{
    kvi_buf *bytes = &s->write.bytes;
    uint64_t n[KVI_RECORD_SCANS_LEN / 8];

    if (kvi_record_read(lsm, KVI_RECORD_SCANS, bytes) == KV_OK && bytes->len == sizeof s->saved &&
        bytes->data[0] == KVI_RECORD_VERSION)
        memcpy(s->saved, bytes->data, sizeof s->saved);
    for (size_t i = 0; i < sizeof n / sizeof *n; i++)
        n[i] = kvi_get_u64(s->saved + 1 + 8 * i);
    s->scrubber = (kvi_lsm_scrubber){.table = n[0], .last_table = n[1], .block = (uint32_t)n[2]};
    s->reached = s->scrubber;
    s->trees = trees;
    trees->verify_at = (kvi_trees_position){(uint32_t)n[3], (uint32_t)n[4]};
    trees->due_at = (kvi_trees_position){(uint32_t)n[5], (uint32_t)n[6]};
}

static void encode(const kvi_scrub *s, uint8_t out[KVI_RECORD_SCANS_LEN])
{
    const kvi_trees *t = s->trees;
    const uint64_t n[] = {s->reached.table,   s->reached.last_table, s->reached.block,
                          t->verify_at.space, t->verify_at.slot,     t->due_at.space,
                          t->due_at.slot};

    out[0] = KVI_RECORD_VERSION;
    for (size_t i = 0; i < sizeof n / sizeof *n; i++)
        kvi_put_u64(out + 1 + 8 * i, n[i]);
}

static void written(kvi_record_write *w, int err)
{
    kvi_scrub *s = KVI_CONTAINER_OF(w, kvi_scrub, write);

    s->saving = false;
    if (!err)
        memcpy(s->saved, w->bytes.data, sizeof s->saved);
}

void kvi_scrub_save(kvi_scrub *s)
{
    uint8_t bytes[KVI_RECORD_SCANS_LEN];

    if (!s->trees || s->saving || s->identity->local->ephemeral)
        return;
    encode(s, bytes);
    if (memcmp(bytes, s->saved, sizeof bytes) == 0 ||
        kvi_buf_set(&s->write.bytes, bytes, sizeof bytes))
        return;
    s->saving = true;
    s->write.done = written;
    kvi_record_begin(s->identity, KVI_RECORD_SCANS, &s->write);
}

static void run(kvi_storage_job *job)
{
    kvi_scrub *s = KVI_CONTAINER_OF(job, kvi_scrub, job);

    s->more =
        kvi_lsm_scrubber_step(job->storage->lsm, &s->scrubber, KVI_SCAN_STEP_BYTES, &s->bytes);
}

static void job_done(kvi_storage_job *job)
{
    kvi_scrub *s = KVI_CONTAINER_OF(job, kvi_scrub, job);

    s->busy = false;
    s->reached = s->scrubber;
    kvi_scan_budget_pay(s->cluster, KVI_SCAN_VERIFY, s->step_ns, s->bytes);
    if (!s->more)
        s->pass_ns = kvi_max_u64(s->cluster->now_ns, s->pass_ns + KVI_SCAN_VERIFY_PERIOD_NS);
}

static uint64_t due_ns(const void *module)
{
    const kvi_scrub *s = module;
    const kvi_local *local = s->identity->local;
    uint64_t step_ns = kvi_max_u64(s->pass_ns, kvi_scan_budget_due_ns(s->cluster, KVI_SCAN_VERIFY));

    if (local->closing || !s->cluster->ring || !local->has_network)
        return UINT64_MAX;
    return kvi_min_u64(s->save.due_ns, s->busy ? UINT64_MAX : step_ns);
}

static void tick(void *module)
{
    kvi_scrub *s = module;

    if (kvi_retry_is_due(&s->save, s->cluster->now_ns)) {
        kvi_retry_tried(&s->save, SAVE, s->cluster->now_ns);
        kvi_scrub_save(s);
        return;
    }
    s->busy = true;
    s->step_ns = s->cluster->now_ns;
    kvi_storage_job_begin_background(s->storage, &s->job, run, job_done);
}

const kvi_timer kvi_scrub_timer = {.due_ns = due_ns, .run = tick};
