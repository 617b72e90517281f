/* Stores the records of a spool: see import_put.h. */
#include "import_put.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>
#include <time.h>

#define GROUP_RECORDS 512u
#define GROUP_BYTES   ((size_t)1 << 20) /* a group ends with the record that exceeds this */
#define BUSY_TRIES    10                /* with pauses that double: about 10 s in all */
#define BUSY_PAUSE_MS 20L
#define MS_NS         (1000L * 1000)

struct slot {
    struct group *group;
    struct record record;
    struct bytes data;
    int err; /* of the submitted put; the callback sets it under the group's lock */
};

struct group {
    pthread_mutex_t lock;
    pthread_cond_t idle;
    size_t running; /* submitted puts whose callback has not run; protected by lock */
    size_t count;
    struct slot slots[GROUP_RECORDS];
};

int64_t import_now_ms(void)
{
    struct timespec now = {0};

    (void)clock_gettime(CLOCK_REALTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / MS_NS;
}

static kv_op op_for(const struct import_puts *puts, const struct record *record)
{
    kv_op op = puts->op;

    /* An ordered store has no siblings, and refuses the flag. */
    op.flags |= puts->overwrite && !puts->is_ordered ? KV_OVERWRITE : 0;
    if (record->expires_ms > 0) {
        int64_t left_ms = record->expires_ms - import_now_ms();

        op.ttl_ms = left_ms > 0 ? (uint64_t)left_ms : 1;
    } else if (record->expires_ms == RECORD_NEVER && op.ttl_ms == 0) {
        op.ttl_ms = KV_TTL_NONE;
    }
    return op;
}

static void on_done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    struct slot *slot = user;
    struct group *group = slot->group;

    (void)ticket;
    (void)result;
    pthread_mutex_lock(&group->lock);
    slot->err = err;
    if (--group->running == 0)
        pthread_cond_signal(&group->idle);
    pthread_mutex_unlock(&group->lock);
}

/* Returns whether the store has taken the group as one batch, which is one write to its log. */
static bool commit_group(const struct import_puts *puts, struct group *group)
{
    kv_batch *batch = NULL;
    int err = kv_batch_new(puts->db, &batch);

    for (size_t i = 0; i < group->count && err == KV_OK; i++) {
        const struct record *r = &group->slots[i].record;
        kv_op op = op_for(puts, r);

        err = kv_batch_put(batch, r->key.data, r->key.len, r->value.data, r->value.len, &op);
        group->slots[i].err = err;
    }
    if (err == KV_OK)
        err = kv_batch_commit(batch, NULL, NULL);
    kv_batch_free(batch);
    return err == KV_OK;
}

/* Submits all puts, and waits until they have ended. */
static void run_group(const struct import_puts *puts, struct group *group)
{
    group->running = group->count;
    for (size_t i = 0; i < group->count; i++) {
        struct slot *slot = &group->slots[i];
        kv_op op = op_for(puts, &slot->record);
        kv_request request = KV_REQUEST_INIT;
        int err;

        request.call = KV_REQUEST_PUT;
        request.key = slot->record.key;
        request.value = slot->record.value;
        request.op = &op;
        slot->group = group;
        err = kv_submit(puts->db, &request, on_done, slot, NULL);
        if (err != KV_OK)
            on_done(slot, 0, err, NULL);
    }
    pthread_mutex_lock(&group->lock);
    while (group->running > 0)
        pthread_cond_wait(&group->idle, &group->lock);
    pthread_mutex_unlock(&group->lock);
}

/* Repeats a failed put alone, because its own group may have overloaded the store. */
static int put_again(const struct import_puts *puts, const struct record *record)
{
    int err;

    for (int tries = 0;; tries++) {
        kv_op op = op_for(puts, record);
        long pause_ms = BUSY_PAUSE_MS << tries;

        err = kv_put(puts->db, record->key.data, record->key.len, record->value.data,
                     record->value.len, &op, NULL);
        if (err != KV_EBUSY || tries + 1 == BUSY_TRIES || *puts->stop)
            break;
        (void)nanosleep(&(struct timespec){pause_ms / 1000, pause_ms % 1000 * MS_NS}, NULL);
    }
    if (err == KV_ESIBLINGS)
        return kvctl_fail(KVCTL_CONFLICT,
                          "cannot store line %" PRIu64 ": the key \"%s\" has siblings; "
                          "--overwrite replaces them",
                          record->line, record_excerpt(record->key).text);
    return kvctl_check(err, "store line %" PRIu64, record->line);
}

/* Sets *done to the line of the last record up to which all are stored. */
static int finish_group(struct import_puts *puts, struct group *group, uint64_t *done)
{
    for (size_t i = 0; i < group->count; i++) {
        struct slot *slot = &group->slots[i];
        int code = KVCTL_OK;

        /* An uncertain put may still take effect, and a second one would become its sibling. */
        if (slot->err == KV_EUNCERTAIN)
            code = kvctl_fail(KVCTL_UNCERTAIN, "too few replicas have confirmed line %" PRIu64,
                              slot->record.line);
        else if (slot->err != KV_OK)
            code = put_again(puts, &slot->record);
        if (code != KVCTL_OK)
            return code;
        puts->stored++;
        *done = slot->record.line;
    }
    return KVCTL_OK;
}

static void empty_group(struct group *group)
{
    for (size_t i = 0; i < GROUP_RECORDS; i++) {
        free(group->slots[i].data.data);
        group->slots[i].data = (struct bytes){0};
    }
    group->count = 0;
}

/* The group stays empty at the end of the spool. */
static int fill_group(struct import_puts *puts, struct spool *spool, struct group *group)
{
    for (size_t bytes = 0; group->count < GROUP_RECORDS && bytes < GROUP_BYTES;) {
        struct slot *slot = &group->slots[group->count];
        int code = spool_next(spool, &slot->record, &slot->data);

        if (code != KVCTL_OK || slot->record.line == 0)
            return code;
        if (*puts->stop)
            return kvctl_fail(KVCTL_FAILED, "interrupted");
        if (slot->record.expires_ms > 0 && slot->record.expires_ms <= import_now_ms()) {
            puts->expired++;
        } else {
            bytes += slot->data.len;
            group->count++;
        }
    }
    return KVCTL_OK;
}

int import_count_all(struct import_puts *puts, struct spool *spool)
{
    struct group group = {.count = 0};
    int code;

    while ((code = fill_group(puts, spool, &group)) == KVCTL_OK && group.count > 0) {
        puts->stored += group.count;
        empty_group(&group);
    }
    empty_group(&group);
    return code;
}

int import_put_all(struct import_puts *puts, struct spool *spool)
{
    struct group group = {.lock = PTHREAD_MUTEX_INITIALIZER, .idle = PTHREAD_COND_INITIALIZER};
    uint64_t done = 0;
    int code;

    while ((code = fill_group(puts, spool, &group)) == KVCTL_OK && group.count > 0) {
        /* Single puts need less memory than a batch, and show which record is refused. */
        if (!puts->is_ordered || !commit_group(puts, &group))
            run_group(puts, &group);
        code = finish_group(puts, &group, &done);
        if (code != KVCTL_OK)
            break;
        empty_group(&group);
        kvctl_progress("import", puts->stored + puts->expired, puts->total, "keys");
    }
    empty_group(&group);
    pthread_cond_destroy(&group.idle);
    pthread_mutex_destroy(&group.lock);
    if (code != KVCTL_OK && done > 0)
        kvctl_note("the records up to line %" PRIu64 " are stored, and later ones may be; the "
                   "import can be repeated",
                   done);
    else if (code != KVCTL_OK && code != KVCTL_DENIED)
        kvctl_note("some records may be stored; the import can be repeated");
    return code;
}
