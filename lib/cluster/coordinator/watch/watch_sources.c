/*
 * The job that keeps this node's stream of change notices open at one source, which is a replica of
 * watched keys. See the header for the contract.
 */
#include "cluster/coordinator/watch/watch_sources.h"

#include "system/base/error.h"
#include "system/base/retry.h"

/* The state of a source (a replica that streams changes to this node), or of one subscription at
 * it. COVERS: the replica reports changes. GAP: the replica is reachable but might not report
 * changes, so the watches must poll. */
enum state { GAP, COVERS, UNREACHABLE };

typedef struct kvi_source {
    kvi_job job; /* the job's id is the id of all WATCH requests for one stream */
    kvi_watch_hub *hub;
    uint64_t node;
    enum state state;
    kvi_map subscriptions; /* id -> subscription, for those that still have a topic */
    uint64_t last_id;

    uint64_t stream; /* the stream's id at the replica; 0: not known yet */
    bool lost;       /* the stream has ended; the next one needs a new job id */
    /* Sequence numbers of the last change notices that were received, and of the last that were
     * acknowledged. */
    uint64_t number, acknowledged;
    uint64_t asked_ns, heard_ns;
    uint64_t pause_ns; /* the pause between the last WATCH and the next one */

    /* Subscriptions that wait to be added to the stream, those that wait to be dropped from it, and
     * those whose add or drop request (an *edit*) is in flight. */
    kvi_list adding, dropping, sent;
    uint64_t batch;
    kvi_buf edits; /* the encoded requests to add or drop the subscriptions in `sent` */
    uint32_t edit_count;
    uint64_t adds_ns; /* after a lack of memory, no subscription is added before this time */
} kvi_source;

static kvi_subscription *first_of(kvi_list *queue)
{
    return KVI_LIST_FIRST(queue, kvi_subscription, queued);
}

static void enqueue(kvi_list *queue, kvi_subscription *sub)
{
    kvi_list_remove(&sub->queued);
    kvi_list_push_back(queue, &sub->queued);
}

static void free_subscription(kvi_source *s, kvi_subscription *sub)
{
    kvi_list_remove(&sub->queued);
    kvi_mem_free(s->job.jobs->mem, sub);
}

/* --- telling the watches ---------------------------------------------------------------------- */

static void wake_followers(kvi_topic *t)
{
    KVI_LIST_EACH(link, &t->followers)
        kvi_job_wake(KVI_CONTAINER_OF(link, kvi_follower, link)->job,
                     t->hub->jobs->cluster->now_ns);
}

void kvi_topic_doubt(kvi_topic *t)
{
    KVI_LIST_EACH(link, &t->followers) {
        kvi_follower *f = KVI_CONTAINER_OF(link, kvi_follower, link);

        kvi_watch_rounds_mark_all(f->rounds);
        f->doubts = true;
    }
    wake_followers(t);
}

/* Marks a key as changed in all watches of the topic, which are the watches of one range. An empty
 * key stands for any key. */
static void mark(kvi_topic *t, kvi_slice key)
{
    if (t->range.prefix && key.len == 0) {
        kvi_topic_doubt(t);
        return;
    }
    if (!t->range.prefix)
        key = t->range.key;
    if (!kvi_slice_has_prefix(key, t->range.key))
        return;
    KVI_LIST_EACH(link, &t->followers)
        kvi_watch_rounds_mark(KVI_CONTAINER_OF(link, kvi_follower, link)->rounds, key);
    wake_followers(t);
}

/* Recomputes a subscription's state. It is the state of the replica's stream, except that an
 * unconfirmed subscription is a GAP: its changes might not be reported. If the state changes to
 * GAP, the watches begin to poll. After any other change they reread all keys, because they may
 * have missed notices. */
static void restate(kvi_subscription *sub)
{
    enum state state = sub->source->state;
    kvi_topic *t = sub->topic;

    if (state == COVERS && !kvi_list_empty(&sub->queued))
        state = GAP;
    if (state == sub->state)
        return;
    t->gaps -= sub->state == GAP;
    t->gaps += state == GAP;
    sub->state = (uint8_t)state;
    if (state == GAP)
        wake_followers(t);
    else
        kvi_topic_doubt(t);
}

static void set_state(kvi_source *s, enum state state)
{
    if (state == s->state)
        return;
    s->state = state;
    KVI_MAP_EACH(i, &s->subscriptions)
        restate(kvi_map_at(&s->subscriptions, i)->value);
}

int64_t kvi_watch_hub_clock_ms(const kvi_cluster *c)
{
    return c->wall_ms - (int64_t)(c->now_ns / KVI_MS_NS);
}

/* If the wall clock has jumped back, expired values are visible again, so the watches must read all
 * their keys again. */
void kvi_watch_hub_check_clock(kvi_watch_hub *hub)
{
    int64_t jump_ms = kvi_watch_hub_clock_ms(hub->jobs->cluster) - hub->clock_ms;

    if (jump_ms > -KVI_TOPIC_JUMP_MS && jump_ms < KVI_TOPIC_JUMP_MS)
        return;
    hub->clock_ms += jump_ms;
    KVI_LIST_EACH(link, &hub->topics) {
        if (jump_ms < 0)
            kvi_topic_doubt(KVI_CONTAINER_OF(link, kvi_topic, link));
        else
            wake_followers(KVI_CONTAINER_OF(link, kvi_topic, link));
    }
}

/* --- edits ------------------------------------------------------------------------------------ */

static void fill_batch(kvi_source *s, kvi_list *queue)
{
    while (!kvi_list_empty(queue) && s->edits.len < KVI_STREAM_MESSAGE_BYTES) {
        kvi_subscription *sub = first_of(queue);
        kvi_wire_edit e = {.range = sub->id, .kind = KVI_WIRE_EDIT_DROP};

        if (sub->topic) {
            e.kind = sub->topic->range.prefix ? KVI_WIRE_EDIT_PREFIX : KVI_WIRE_EDIT_KEY;
            e.space = sub->topic->range.space;
            e.key = sub->topic->range.key;
        }
        if (kvi_wire_edits_put(&s->edits, &e))
            return;
        sub->sent = true;
        sub->drops = !sub->topic;
        enqueue(&s->sent, sub);
        s->edit_count++;
    }
}

static uint64_t batch_ns(const kvi_source *s)
{
    if (s->stream == 0 || s->edit_count > 0)
        return KVI_NEVER;
    if (!kvi_list_empty(&s->dropping))
        return s->asked_ns + KVI_SOURCE_PAUSE_NS;
    return kvi_list_empty(&s->adding) ? KVI_NEVER : s->adds_ns;
}

/* Builds the next batch of requests to add or drop subscriptions. Drops come first, because they
 * cannot fail, and free memory at the replica. */
static void begin_batch(kvi_source *s)
{
    uint64_t now_ns = s->job.cluster->now_ns;

    fill_batch(s, &s->dropping);
    if (now_ns >= s->adds_ns)
        fill_batch(s, &s->adding);
    if (s->edit_count > 0)
        s->batch++;
    else
        s->adds_ns = now_ns + KVI_SOURCE_ASK_NS;
}

/* Ends the batch in flight, whose requests add or drop subscriptions. The replica has applied the
 * first `taken` of these requests. */
static void end_batch(kvi_source *s, uint32_t taken)
{
    for (uint32_t i = 0; i < s->edit_count; i++) {
        kvi_subscription *sub = first_of(&s->sent);

        sub->sent = false;
        if (sub->drops || (!sub->topic && i >= taken)) {
            free_subscription(s, sub);
        } else if (!sub->topic) {
            enqueue(&s->dropping, sub);
        } else if (i >= taken) {
            enqueue(&s->adding, sub);
        } else {
            kvi_list_remove(&sub->queued);
            restate(sub);
        }
    }
    s->edit_count = 0;
    kvi_buf_deinit(&s->edits);
}

/* Forgets the replica's stream of changes. All subscriptions must then be added again, to the next
 * stream. */
static void lose_stream(kvi_source *s)
{
    end_batch(s, 0);
    while (!kvi_list_empty(&s->dropping))
        free_subscription(s, first_of(&s->dropping));
    KVI_MAP_EACH(i, &s->subscriptions) {
        kvi_subscription *sub = kvi_map_at(&s->subscriptions, i)->value;

        enqueue(&s->adding, sub);
        restate(sub);
    }
    s->stream = s->number = s->acknowledged = s->batch = s->adds_ns = s->pause_ns = 0;
    s->lost = true;
}

/* --- messages --------------------------------------------------------------------------------- */

/* Sends a WATCH. If the receiving replica is this node, the answer is handled before this call
 * returns. */
static void send_watch(kvi_source *s, bool ends)
{
    kvi_jobs *jobs = s->job.jobs;
    kvi_wire_message m = {.kind = KVI_WIRE_WATCH};

    m.u.watch = (kvi_wire_watch){s->job.id, s->stream, s->number,
                                 s->batch,  ends,      {s->edit_count, kvi_buf_slice(&s->edits)}};
    if (s->node == jobs->cluster->self)
        kvi_streams_receive(&jobs->replica->streams, s->node, jobs->cluster->session_id,
                            &m.u.watch);
    else
        jobs->effects->ops->send(jobs->effects, s->node, &m);
}

static uint64_t round_trip_ns(const kvi_source *s)
{
    const kvi_cluster *c = s->job.cluster;

    return s->node == c->self ? 0 : c->round_trip_ns(c->user, s->node);
}

static uint64_t question_ns(const kvi_source *s)
{
    bool owes = s->number > s->acknowledged && s->edit_count == 0;

    return kvi_min_u64(batch_ns(s), s->asked_ns + (owes ? KVI_SOURCE_PAUSE_NS : s->pause_ns));
}

static void ask(kvi_source *s)
{
    uint64_t now_ns = s->job.cluster->now_ns;
    const kvi_backoff backoff = {
        .first_ns = kvi_min_u64(KVI_REQUEST_RESEND_NS + 2 * round_trip_ns(s), KVI_SOURCE_ASK_NS),
        .max_ns = KVI_SOURCE_ASK_NS};
    bool answered = s->heard_ns >= s->asked_ns;

    if (batch_ns(s) <= now_ns)
        begin_batch(s);
    s->pause_ns = kvi_backoff_next_ns(backoff, answered ? 0 : s->pause_ns);
    s->asked_ns = now_ns;
    s->acknowledged = s->number;
    send_watch(s, false);
}

static void take_notices(kvi_source *s, const kvi_wire_watch_answer *a)
{
    kvi_wire_items_iter it;
    kvi_wire_notice n;

    kvi_wire_items_begin(&it, a->changes);
    while (kvi_wire_notices_next(&it, &n)) {
        const kvi_subscription *sub = kvi_map_find(&s->subscriptions, n.range);

        if (sub)
            mark(sub->topic, n.key);
    }
    s->number = a->number;
}

static void take_answer(kvi_source *s, const kvi_wire_watch_answer *a)
{
    uint64_t now_ns = s->job.cluster->now_ns;

    if (s->lost || a->id != s->job.id || (a->stream == 0 && s->stream == 0))
        return;
    kvi_job_wake(&s->job, now_ns);
    if (s->stream != 0 && a->stream != s->stream) {
        lose_stream(s);
        return;
    }
    s->stream = a->stream;
    s->heard_ns = now_ns;
    if (s->edit_count > 0 && a->batch == s->batch) {
        if (a->taken < s->edit_count)
            s->adds_ns = now_ns + KVI_SOURCE_ASK_NS;
        end_batch(s, a->taken);
    }
    if (a->number > s->number)
        take_notices(s, a);
    else if (a->changes.count == 0 && s->edit_count == 0)
        /* idle: the replica will send the next change without a further request. */
        s->pause_ns = KVI_SOURCE_ASK_NS;
}

void kvi_source_answer_self(void *user, const kvi_wire_watch_answer *answer)
{
    const kvi_watch_hub *hub = user;
    kvi_source *s = kvi_map_find(&hub->sources, hub->jobs->cluster->self);

    if (s)
        take_answer(s, answer);
}

/* --- the job ---------------------------------------------------------------------------------- */

static void receive(kvi_job *job, uint64_t from, const kvi_wire_message *m)
{
    kvi_source *s = KVI_CONTAINER_OF(job, kvi_source, job);

    if (m->kind == KVI_WIRE_WATCH_ANSWER && from == s->node)
        take_answer(s, &m->u.watch_answer);
}

static void due(kvi_job *job)
{
    kvi_source *s = KVI_CONTAINER_OF(job, kvi_source, job);
    const kvi_cluster *c = job->cluster;
    uint64_t silent_ns = s->heard_ns + KVI_SOURCE_SILENT_NS + round_trip_ns(s);

    /* `closing` is also set, permanently, when this node is removed from its cluster. */
    if (job->jobs->closing) {
        set_state(s, UNREACHABLE);
        return;
    }
    kvi_job_wake(job, c->now_ns + KVI_SOURCE_ASK_NS);
    kvi_watch_hub_check_clock(s->hub);
    if (!kvi_node_reachable(c, s->node))
        set_state(s, UNREACHABLE);
    else
        set_state(s, s->stream != 0 && c->now_ns < silent_ns ? COVERS : GAP);
    s->lost = s->lost && kvi_job_renew_id(job) != KV_OK;
    if (s->lost || s->state == UNREACHABLE)
        return;
    if (c->now_ns >= question_ns(s))
        ask(s);
    kvi_job_wake(job, question_ns(s));
}

static const kvi_job_ops source_ops = {.due = due, .receive = receive};

static kvi_source *begin_source(kvi_watch_hub *hub, uint64_t node)
{
    kvi_jobs *jobs = hub->jobs;
    kvi_source *s = kvi_mem_zalloc(jobs->mem, 1, sizeof *s);

    if (!s || kvi_map_reserve(&hub->sources, 1) ||
        kvi_job_begin(jobs, &s->job, &source_ops, false)) {
        kvi_mem_free(jobs->mem, s);
        return NULL;
    }
    if (kvi_map_insert(&hub->sources, node, s))
        KVI_ASSERT(false);
    s->hub = hub;
    s->node = node;
    kvi_map_init(&s->subscriptions, jobs->mem);
    kvi_list_init(&s->adding);
    kvi_list_init(&s->dropping);
    kvi_list_init(&s->sent);
    kvi_buf_init(&s->edits, jobs->mem);
    return s;
}

/* Closes the stream and frees the source. If the closing message is lost, the replica ends the
 * stream when its lease expires. */
static void end_source(kvi_source *s)
{
    lose_stream(s);
    if (s->asked_ns != 0)
        send_watch(s, true);
    (void)kvi_map_remove(&s->hub->sources, s->node);
    kvi_map_deinit(&s->subscriptions);
    kvi_job_end(&s->job);
    kvi_mem_free(s->job.jobs->mem, s);
}

int kvi_source_subscribe(kvi_topic *t, uint64_t node)
{
    const kvi_mem *mem = t->hub->jobs->mem;
    kvi_source *s = kvi_map_find(&t->hub->sources, node);
    kvi_subscription *sub = kvi_mem_alloc(mem, sizeof *sub);

    if (sub && !s)
        s = begin_source(t->hub, node);
    if (!sub || !s || kvi_map_insert(&s->subscriptions, s->last_id + 1, sub)) {
        kvi_mem_free(mem, sub);
        if (s && kvi_map_count(&s->subscriptions) == 0)
            end_source(s);
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a watch");
    }
    *sub = (kvi_subscription){.topic = t, .node = node, .source = s, .id = ++s->last_id};
    sub->state = s->state == UNREACHABLE ? UNREACHABLE : GAP;
    t->gaps += sub->state == GAP;
    kvi_list_push_back(&t->subscriptions, &sub->of_topic);
    kvi_list_push_back(&s->adding, &sub->queued);
    kvi_job_wake(&s->job, s->job.cluster->now_ns);
    return KV_OK;
}

void kvi_source_unsubscribe(kvi_subscription *sub)
{
    kvi_source *s = sub->source;

    sub->topic->gaps -= sub->state == GAP;
    sub->topic = NULL;
    kvi_list_remove(&sub->of_topic);
    (void)kvi_map_remove(&s->subscriptions, sub->id);
    if (kvi_list_empty(&sub->queued))
        enqueue(&s->dropping, sub);
    else if (!sub->sent)
        free_subscription(s, sub);
    if (kvi_map_count(&s->subscriptions) == 0)
        end_source(s);
    else
        kvi_job_wake(&s->job, s->job.cluster->now_ns);
}
