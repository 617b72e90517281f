/*
 * The server's side of calls on another node; remote.h has the contract.
 */
#include <stdio.h>

#include "cluster/remote/remote.h"
#include "system/base/bytes.h"

/* A repair's timeout is shorter than the caller's by 1 / REPAIR_MARGIN_PART, so that the report
 * arrives in time. */
#define REPAIR_MARGIN_PART 8u

typedef struct record {
    uint64_t from, id; /* the record is unused if `from` is 0 */
    kvi_task_result result;
} record;

typedef struct kvi_remote_tasks {
    kvi_remote *remote;
    kvi_task task;
    record *running; /* the record of `task`; NULL: no task runs */
    record records[KVI_REMOTE_RECORDS];
    unsigned oldest;
} kvi_remote_tasks;

static void send_report(kvi_remote *r, uint64_t to, const kvi_wire_report *report)
{
    const kvi_wire_message m = {.kind = KVI_WIRE_REPORT, .u.report = *report};

    if (to == r->local->cluster->self)
        r->deliver(r, to, report);
    else
        kvi_local_send(r->local, to, &m);
}

static void send_error(kvi_remote *r, uint64_t to, uint64_t id, int err)
{
    send_report(
        r, to,
        &(kvi_wire_report){.id = id, .err = err, .text = kvi_slice_of_text(kvi_error_detail())});
}

/** Encodes count uint64_t into out, which has KVI_VARINT64_MAX bytes for each. */
static kvi_slice encode(const void *numbers, size_t count, uint8_t *out)
{
    uint8_t *end = out;

    for (size_t i = 0; i < count; i++) {
        uint64_t number;

        memcpy(&number, (const char *)numbers + i * sizeof number, sizeof number);
        end = kvi_put_varint(end, number);
    }
    return kvi_slice_of(out, (size_t)(end - out));
}

static int unknown_call_error(const kvi_wire_call *call)
{
    return kvi_error_set(KV_ENOTSUP, "its version of libkv does not know call %u; upgrade it",
                         call->what);
}

#define NUMBERS_MAX                                                                \
    (KVI_REMOTE_STATS_NUMBERS > KVI_WIRE_STATUS_NUMBERS ? KVI_REMOTE_STATS_NUMBERS \
                                                        : KVI_WIRE_STATUS_NUMBERS)

/** The statistics and their encoding. This struct is on the heap, because it is too large for the
 *  thread stacks of some applications. */
typedef struct figures {
    kv_statistics stats;
    uint64_t status[KVI_WIRE_STATUS_NUMBERS];
    uint8_t encoded[NUMBERS_MAX * KVI_VARINT64_MAX];
} figures;

static_assert(NUMBERS_MAX <= KVI_WIRE_NUMBERS_BYTES_MAX / KVI_VARINT64_MAX,
              "the statistics fit into a report");

static kvi_slice encode_status(const kvi_remote *r, figures *f)
{
    kvi_status_fill(r->local, r->storage, &r->probe, &r->exchanges->replica->hints, &f->stats,
                    f->status);
    return encode(f->status, KVI_WIRE_STATUS_NUMBERS, f->encoded);
}

static kvi_slice encode_stats(figures *f)
{
    /* This field is no statistic, and its encoding would depend on the byte order. */
    f->stats.tcp.size = 0;
    return encode((const char *)&f->stats + KVI_REMOTE_STATS_AT, KVI_REMOTE_STATS_NUMBERS,
                  f->encoded);
}

static int answer_inquiry(kvi_remote *r, uint64_t from, const kvi_wire_call *call)
{
    bool is_status = call->what == KVI_WIRE_CALL_STATUS;
    kvi_wire_report report = {.id = call->id};
    figures *f;
    int err;

    if (!r->host.stats || (!is_status && call->what != KVI_WIRE_CALL_STATS))
        return unknown_call_error(call);
    f = kvi_mem_zalloc(r->local->mem, 1, sizeof *f);
    if (!f)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for statistics", sizeof *f);
    f->stats.size = sizeof f->stats;
    err = r->host.stats(r->host.user, &f->stats);
    if (!err) {
        report.text = kvi_slice_of_text(is_status ? r->host.version : "");
        report.numbers = is_status ? encode_status(r, f) : encode_stats(f);
        send_report(r, from, &report);
    }
    kvi_mem_free(r->local->mem, f);
    return err;
}

static void probe_ended(kvi_disk_probe *probe)
{
    kvi_remote *r = KVI_CONTAINER_OF(probe, kvi_remote, probe);

    /* Answering an inquiry of this node itself may start a new disk probe. The other inquiries then
     * wait for the new probe. */
    while (r->waiting_count > 0 && !probe->running) {
        const struct kvi_remote_inquiry asked = r->waiting[--r->waiting_count];
        const kvi_wire_call call = {.id = asked.id, .what = KVI_WIRE_CALL_STATUS};
        int err = r->local->closing ? KV_OK : answer_inquiry(r, asked.from, &call);

        if (err)
            send_error(r, asked.from, asked.id, err);
    }
}

/** Returns true if the answer to the inquiry is deferred until a disk probe ends. While the probe
 *  hangs, the deferred inquiry gets no answer; only its retransmission does. So the answer is
 *  deferred only if the caller's timeout leaves time to repeat the inquiry. The pause before that
 *  repetition is estimated from the age of the probe. */
static bool awaits_probe(kvi_remote *r, uint64_t from, const kvi_wire_call *call)
{
    uint64_t pause_ns;

    if (call->what != KVI_WIRE_CALL_STATUS ||
        !kvi_disk_probe_run(&r->probe, r->local, r->storage, probe_ended))
        return false;
    pause_ns = KVI_REMOTE_PAUSE_NS + r->local->cluster->now_ns - r->probe.began_ns;
    if (call->timeout_ms * KVI_MS_NS < 2 * kvi_min_u64(pause_ns, KVI_REMOTE_PAUSE_MAX_NS))
        return false;
    for (unsigned i = 0; i < r->waiting_count; i++)
        if (r->waiting[i].from == from && r->waiting[i].id == call->id)
            return true;
    if (r->waiting_count < KVI_REMOTE_RECORDS)
        r->waiting[r->waiting_count++] = (struct kvi_remote_inquiry){from, call->id};
    return true;
}

static void send_record(const kvi_remote_tasks *all, const record *asked)
{
    uint8_t encoded[KVI_TASK_NUMBERS_MAX * KVI_VARINT64_MAX];
    kvi_wire_report report = {.id = asked->id, .running = asked == all->running};

    if (!report.running) {
        report.err = asked->result.err;
        report.text = kvi_slice_of_text(asked->result.detail);
        report.numbers = encode(asked->result.numbers, asked->result.count, encoded);
    }
    send_report(all->remote, asked->from, &report);
}

static void task_ended(kvi_task *task)
{
    kvi_remote_tasks *all = KVI_CONTAINER_OF(task, kvi_remote_tasks, task);
    record *asked = all->running;

    all->running = NULL;
    asked->result = task->result;
    kvi_local_log(all->remote->local, KV_LOG_INFO, "task-ended",
                  kvi_log_text("task", kvi_task_name(task->what)), kvi_log_id("from", asked->from),
                  kvi_log_text("error", task->result.detail));
    if (!all->remote->local->closing)
        send_record(all, asked);
}

int kvi_remote_check_name(kvi_slice name)
{
    const char *text = name.data;
    bool valid = name.len > 0 && name.len <= KVI_WIRE_CALL_NAME_MAX && text[0] != '.';

    for (size_t i = 0; valid && i < name.len; i++) {
        char c = text[i];

        valid = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
                c == '-' || c == '_' || c == '.';
    }
    if (valid)
        return KV_OK;
    return kvi_error_set(KV_EINVAL,
                         "the name of a checkpoint must have 1 to %u ASCII letters, digits, '-', "
                         "'_' or '.', and must not begin with '.'",
                         KVI_WIRE_CALL_NAME_MAX);
}

static int set_path(const kvi_remote *r, kvi_slice name, kvi_task *task)
{
    int err = kvi_remote_check_name(name);

    if (err)
        return err;
    if (!r->host.checkpoint_dir)
        return kvi_error_set(KV_ENOTSUP, "cannot create a checkpoint: its application has named no "
                                         "directory for it (kv_options.checkpoint_dir)");
    (void)snprintf(task->path, sizeof task->path, "%s/%.*s", r->host.checkpoint_dir, (int)name.len,
                   (const char *)name.data);
    return KV_OK;
}

static int start_task(kvi_remote_tasks *all, record *asked, const kvi_wire_call *call)
{
    kvi_remote *r = all->remote;
    uint64_t timeout_ns = kvi_max_u64(call->timeout_ms, 1) * KVI_MS_NS;
    kvi_task *task = &all->task;
    int err;

    if (!kvi_task_name(call->what))
        return unknown_call_error(call);
    if (all->running)
        return kvi_error_set(KV_EBUSY, "it is busy with another call (%s); try again later",
                             kvi_task_name(task->what));
    *task = (kvi_task){.what = call->what,
                       .timeout_ns = timeout_ns - timeout_ns / REPAIR_MARGIN_PART,
                       .storage = r->storage,
                       .exchanges = r->exchanges,
                       .done = task_ended};
    err = call->what == KVI_WIRE_CALL_CHECKPOINT ? set_path(r, call->name, task) : KV_OK;
    if (!err)
        err = kvi_task_start(task);
    if (err)
        return err;
    all->running = asked;
    kvi_local_log(r->local, KV_LOG_INFO, "task-started",
                  kvi_log_text("task", kvi_task_name(task->what)), kvi_log_id("from", asked->from),
                  kvi_log_text("path", task->path));
    return KV_OK;
}

static record *find_record(kvi_remote_tasks *all, uint64_t from, uint64_t id)
{
    for (unsigned i = 0; i < KVI_REMOTE_RECORDS; i++)
        if (all->records[i].from == from && all->records[i].id == id)
            return &all->records[i];
    return NULL;
}

static record *add_record(kvi_remote_tasks *all, uint64_t from, uint64_t id)
{
    record *asked;

    do {
        asked = &all->records[all->oldest];
        all->oldest = (all->oldest + 1) % KVI_REMOTE_RECORDS;
    } while (asked == all->running);
    *asked = (record){.from = from, .id = id};
    return asked;
}

static int answer_task(kvi_remote *r, uint64_t from, const kvi_wire_call *call)
{
    record *asked;

    if (!r->tasks)
        r->tasks = kvi_mem_zalloc(r->local->mem, 1, sizeof *r->tasks);
    if (!r->tasks)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for tasks", sizeof *r->tasks);
    r->tasks->remote = r;
    asked = find_record(r->tasks, from, call->id);
    if (!asked) {
        asked = add_record(r->tasks, from, call->id);
        kvi_task_result_set(&asked->result, start_task(r->tasks, asked, call));
    }
    send_record(r->tasks, asked);
    return KV_OK;
}

void kvi_remote_serve(kvi_remote *r, uint64_t from, const kvi_wire_message *m)
{
    const kvi_wire_call *call = &m->u.call;
    int err;

    if (r->local->cluster->outside || kvi_local_is_out(r->local))
        err = kvi_error_set(KV_EUNAVAILABLE, "it is not a member of the cluster any more");
    else if (m->kind == KVI_WIRE_INQUIRY)
        err = awaits_probe(r, from, call) ? KV_OK : answer_inquiry(r, from, call);
    else
        err = answer_task(r, from, call);
    if (err)
        send_error(r, from, call->id, err);
}
