/*
 * The estimate of a plan and its progress, against the bytes that the new owners really receive. A
 * seed draws a join or a leave, the kind of keyspace, values that compress or do not, and whether
 * the keys were overwritten, and the nodes restarted, before.
 *
 * 1. kv_plan.bytes, and kv_ring_status.bytes at all times, are close to the bytes of the keys
 *    that get a new owner, and not far below what the network carries.
 *    kv_plan.seconds is close to the time that passes.
 * 2. The share that is shown is close to the share of the data that the network has carried, or is
 *    that of the driver's last question. The comparisons after the last data are no part of it.
 * 3. It is not near its end for most of the time.
 * 4. While a disk is full, the share is that of the bytes that are stored.
 * 5. No node takes one that has left for a stranger.
 *
 * SEED: the first seed. SEEDS / 8 seeds run (sim/scale.h). LOG=1 prints the logs and the samples.
 */
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "cluster/decisions/impl.h"
#include "cluster/node/impl.h"
#include "cluster/wire/envelope.h"
#include "sim/cluster/ring/plan_cluster.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"

#define VALUE_LEN    1500u
#define RATE         (100u << 10) /* kv_options.transfer_rate */
#define RATE_LEAST   (64u << 10)
#define FLUSHES      8u /* enough for compactions, because level 0 is not compressed */
#define SAMPLES_MAX  1000u
#define POLL_SAMPLES 5u /* until the driver asks again, and learns that all data has moved */
#define SIZE_ERROR   0.15
#define OVERHEAD_MAX 1.75 /* of the network; at this small size comparisons are a large part */
#define SHARE_ERROR  0.2

typedef struct sample {
    double total, moved, carried;
} sample;

static plan_cluster fixture, *const w = &fixture;
static sample samples[SAMPLES_MAX];
static unsigned keys;
static double truth;                  /* to_move() of the plan */
static double carried[PLAN_MACHINES]; /* bytes of the messages with values that each was sent */

static void fill(bool compressible)
{
    uint8_t value[VALUE_LEN] = {0};

    for (unsigned key = 0; key < keys; key++) {
        for (unsigned i = 0; i < (compressible ? VALUE_LEN / 16 : VALUE_LEN); i++)
            value[i] = (uint8_t)plan_draw(w, 256);
        PLAN_OK(w, kv_put(plan_space(w, 0, w->spaces - 1), &key, sizeof key, value, sizeof value,
                          NULL, NULL));
        for (unsigned i = 0; i < w->old && compressible && (key + 1) % (keys / FLUSHES) == 0; i++)
            PLAN_OK(w, kv_flush(w->db[i][0]));
    }
}

/* Returns the bytes of the keys and values that the plan of this document moves. */
static double to_move(const kvi_ring *ring)
{
    double bytes = 0;

    for (unsigned key = 0; key < keys; key++) {
        uint64_t nodes[KVI_RING_HOLDERS_MAX],
            token = kvi_ring_token(ring, kvi_slice_of(&key, sizeof key));
        unsigned old,
            count = kvi_ring_holders(ring, kvi_ring_partition(ring, token), 3, nodes, &old);

        bytes += (count - old) * (double)(sizeof key + VALUE_LEN);
    }
    return bytes;
}

/* Returns the replicas of partitions that a plan moves, as kv_ring_plan() counts them. */
static uint64_t partitions_to_move(const kvi_ring *ring)
{
    kvi_ring_move *moves;
    uint32_t count;
    uint64_t sum = 0;

    PLAN_OK(w, kvi_ring_compare(ring, kvi_ring_target(ring), &moves, &count));
    for (uint32_t i = 0; i < count; i++)
        sum += moves[i].partitions;
    kvi_mem_free(w->db[0][0]->store->env.mem, moves);
    return sum;
}

/* Returns the bytes of the keys and values that the new owners of a plan have in their stores. */
static double stored(const kvi_ring *ring)
{
    double bytes = 0;

    for (unsigned key = 0; key < keys; key++) {
        uint32_t p = kvi_ring_partition(ring, kvi_ring_token(ring, kvi_slice_of(&key, sizeof key)));

        for (unsigned i = 0; i < 4; i++)
            if (!kvi_ring_is_primary(ring, p, 3, w->node[i]) &&
                kvi_ring_is_primary(kvi_ring_target(ring), p, 3, w->node[i]) &&
                plan_has_copy(w, i, w->spaces - 1, key, NULL))
                bytes += (double)(sizeof key + VALUE_LEN);
    }
    return bytes;
}

static double received(unsigned first, unsigned end)
{
    uint64_t bytes = 0;

    for (unsigned i = first; i < end; i++)
        bytes += w->db[i][0]->store->node->local.counters.received_bytes;
    return (double)bytes;
}

/* Apart from comparisons, only a message with a value is as long as one. */
static void count_data(void *user, unsigned from, unsigned to, kvi_slice envelope)
{
    kvi_wire_header header;
    kvi_wire_reader reader;
    kvi_wire_message m;

    (void)user;
    (void)from;
    PLAN_OK(w, kvi_wire_open(envelope, &header, &reader));
    while (kvi_wire_next(&reader, &m) == KV_OK) {
        size_t len = kvi_wire_message_len(&m);

        if (len >= VALUE_LEN && m.kind != KVI_WIRE_TREE_ANSWER && m.kind != KVI_WIRE_DIGESTS_ANSWER)
            carried[to] += (double)len;
    }
}

static double carried_to(unsigned first, unsigned end)
{
    double bytes = 0;

    for (unsigned i = first; i < end; i++)
        bytes += carried[i];
    return bytes;
}

/* Follows the plan to its end. The machines from first to end receive. Returns the number of
 * samples. The last one has only the bytes carried. */
static unsigned follow(unsigned first, unsigned end)
{
    unsigned count = 0;

    for (unsigned i = 0; i < SAMPLES_MAX - 1; i++) {
        plan_look(w);
        if (w->status.stage == KV_RING_SETTLED && count > 0)
            break;
        if (count == 0 && kvi_ring_target(plan_ring(w, 0)))
            truth = to_move(plan_ring(w, 0));
        if (w->status.stage == KV_RING_MOVING && (count > 0 || w->status.bytes_moved > 0))
            samples[count++] = (sample){.total = (double)w->status.bytes,
                                        .moved = (double)w->status.bytes_moved,
                                        .carried = carried_to(first, end)};
        kv_sim_run(w->sim, 100 * KVI_MS_NS);
    }
    PLAN_MUST(w, w->status.stage == KV_RING_SETTLED, "the plan does not end: %s", w->status.why);
    samples[count] = (sample){.carried = carried_to(first, end)};
    return count + 1;
}

static bool is_close(double a, double b, double error)
{
    return a >= b - error && a <= b + error;
}

/* Returns true if the share is one that the network had carried since the driver last asked. */
static bool is_recent(const sample *s, double share, double data)
{
    const sample *asked = s - kvi_min_size((size_t)(s - samples), POLL_SAMPLES);

    return share >= asked->carried / data && share <= s->carried / data;
}

/* all: the bytes of all messages that the new owners have received. */
static void judge(unsigned count, uint64_t planned, double all)
{
    double data = samples[count - 1].carried;
    unsigned late = 0;

    for (unsigned i = 0; i < count && kvt_env_u64("LOG", 0); i++)
        fprintf(stderr, "%.0f of %.0f; carried %.0f; planned %llu\n", samples[i].moved,
                samples[i].total, samples[i].carried, (unsigned long long)planned);
    PLAN_MUST(w, count > 5 && data >= truth && all >= data && all <= truth * OVERHEAD_MAX,
              "%.0f bytes were received for %.0f, %.0f of them with data, in %u samples", all,
              truth, data, count);
    PLAN_MUST(w, planned == 0 || is_close((double)planned / truth, 1, SIZE_ERROR),
              "wrong estimate: %.0f bytes were planned, %.0f moved", (double)planned, truth);
    for (const sample *s = samples; s < samples + count - 1; s++) {
        PLAN_MUST(w, is_close(s->total / truth, 1, SIZE_ERROR),
                  "wrong estimate: the total is %.0f bytes, %.0f were moved", s->total, truth);
        PLAN_MUST(w,
                  is_close(s->moved / s->total, s->carried / data, SHARE_ERROR) ||
                      is_recent(s, s->moved / s->total, data),
                  "wrong share: %.2f is shown, %.2f was carried", s->moved / s->total,
                  s->carried / data);
        late += s->moved / s->total > 0.9;
    }
    PLAN_MUST(w, late <= POLL_SAMPLES + count / 3, "%u of %u samples show more than 90 %%", late,
              count);
}

static void restart_all(void)
{
    for (unsigned i = 0; i < w->old; i++) {
        plan_close(w, i);
        plan_open(w, i, 0);
    }
    kv_sim_run(w->sim, 70 * KVI_SECOND_NS);
}

static void run_seed(uint64_t seed)
{
    bool leaves = seed % 2, compressible;
    unsigned first = leaves ? 0 : 3, end = leaves ? 3 : 4, count;
    kv_plan plan = KV_PLAN_INIT;
    uint64_t begun_ns, seconds;
    double before;

    plan_init(w, seed);
    w->rate = RATE;
    plan_form(w, leaves ? 4 : 3, seed / 2 % 2);
    keys = plan_draw(w, 4) == 0 ? 1200 : 400; /* above KVI_TREES_SUMMARY_KEYS, or below */
    compressible = seed % 3 != 0;
    for (unsigned rounds = keys > 400 ? 1 : 1 + plan_draw(w, 2); rounds > 0; rounds--)
        fill(compressible);
    if (plan_draw(w, 3) == 0)
        restart_all();
    kv_sim_run(w->sim, KVI_SECOND_NS);
    before = leaves ? received(first, end) : 0;
    memset(carried, 0, sizeof carried);
    kvi_sim_net_tap(&w->sim->net, count_data, NULL);
    if (leaves)
        plan_remove(w, 3, &plan);
    else
        plan_open(w, 3, 0);
    begun_ns = kv_sim_now(w->sim);
    count = follow(first, end);
    judge(count, plan.bytes, received(first, end) - before);
    seconds = (kv_sim_now(w->sim) - begun_ns) / KVI_SECOND_NS;
    PLAN_MUST(w, !leaves || (seconds <= 2 * plan.seconds && plan.seconds <= 2 * seconds + 2),
              "wrong estimate: %u s were planned, %u passed", (unsigned)plan.seconds,
              (unsigned)seconds);
    kv_sim_run(w->sim, 15 * KVI_SECOND_NS);
    for (unsigned i = 0; i < 3 && leaves; i++)
        PLAN_MUST(w, w->db[i][0]->store->node->local.counters.strangers == 0,
                  "machine %u takes the node that has left for a stranger", i);
    plan_deinit(w);
}

Test(progress, estimate_and_share_are_close_to_the_bytes_received)
{
    uint64_t first = kvt_env_u64("SEED", 1);

    for (uint64_t seed = first; seed < first + kvt_seeds(8, 2); seed++)
        run_seed(seed);
}

/* --- a disk that fills while the data moves --------------------------------------------------- */

/* The pages of up to a second may be on their way to the disk. */
static void judge_stored(void)
{
    const kvi_ring *ring;
    double bytes;

    plan_look(w);
    ring = plan_ring(w, 0);
    if (!kvi_ring_target(ring))
        return;
    bytes = stored(ring);
    PLAN_MUST(w, is_close((double)w->status.bytes / truth, 1, SIZE_ERROR),
              "wrong estimate: the total is %.0f bytes, not %.0f", (double)w->status.bytes, truth);
    PLAN_MUST(w, is_close((double)w->status.bytes_moved, bytes, SHARE_ERROR * truth + RATE),
              "wrong share: %.0f bytes are shown, %.0f are stored", (double)w->status.bytes_moved,
              bytes);
}

static void fill_disks(unsigned machines)
{
    for (unsigned i = 0; i < 4; i++)
        if (machines >> i & 1 && w->db[i][0])
            plan_fill_disk(w, i);
}

/* The disks of one old member, of all, or of the machine that comes or goes are full. They are so
 * before the plan begins, or from its middle. */
static void run_full_disk(uint64_t seed)
{
    static const unsigned sets[] = {1u << 3 | 1u << 1, 1u << 1, 7u, 1u << 3};
    bool leaves = seed % 2;
    unsigned full = sets[seed / 2 % 4];
    kv_plan plan;

    plan_init(w, seed);
    w->rate = RATE;
    plan_form(w, leaves ? 4 : 3, plan_draw(w, 2));
    keys = plan_draw(w, 4) == 0 ? 1200 : 400;
    if (!leaves && full >> 1 & 1 && full != 7u) /* so the replicas differ */
        fill_disks(1u << 1);
    fill(false);
    fill_disks(plan_draw(w, 2) ? full : 0);
    kv_sim_run(w->sim, KVI_SECOND_NS);
    if (leaves)
        plan_remove(w, 3, &plan);
    else
        plan_open(w, 3, 0);
    for (unsigned ms = 0; !kvi_ring_target(plan_ring(w, 0)); ms++) {
        PLAN_MUST(w, ms < 60000, "the plan does not begin");
        kv_sim_run(w->sim, KVI_MS_NS);
    }
    truth = to_move(plan_ring(w, 0));
    kv_sim_run(w->sim, plan_draw(w, 3) * (600 * KVI_MS_NS));
    fill_disks(full);
    for (unsigned i = 0; i < 10; i++) {
        kv_sim_run(w->sim, 2 * KVI_SECOND_NS);
        judge_stored();
    }
    for (unsigned i = 0; i < 4; i++)
        plan_set_capacity(w, i, 0);
    plan_settle(w, 90);
    plan_deinit(w);
}

Test(progress, a_full_disk_changes_neither_total_nor_share)
{
    uint64_t first = kvt_env_u64("SEED", 1);

    for (uint64_t seed = first; seed < first + kvt_seeds(100, 4); seed++)
        run_full_disk(seed);
}

/* --- single cases ----------------------------------------------------------------------------- */

static void begin_slow_join(unsigned members, unsigned count)
{
    plan_init(w, kvt_env_u64("SEED", 1));
    w->rate = RATE_LEAST;
    plan_form(w, members, true); /* the default keyspace never has a summary */
    keys = count;
    fill(false);
    plan_open(w, members, 0);
    for (unsigned i = 0; w->status.stage != KV_RING_MOVING || w->status.bytes_moved == 0; i++) {
        PLAN_MUST(w, i < 600, "the plan does not begin");
        kv_sim_run(w->sim, 100 * KVI_MS_NS);
        plan_look(w);
    }
}

/* The keyspace has only a summary, and most of its keys reach the newcomer as writes. */
Test(progress, keys_that_a_newcomer_is_sent_count_as_moved)
{
    begin_slow_join(3, 200);
    keys = 400;
    fill(false);
    plan_look(w);
    kv_sim_run(w->sim, 700 * KVI_MS_NS); /* until the next report */
    plan_look(w);
    PLAN_MUST(w, w->status.stage == KV_RING_MOVING, "the plan has ended too early");
    PLAN_MUST(w, (double)w->status.bytes_moved >= (1 - SHARE_ERROR) * stored(plan_ring(w, 0)),
              "wrong share: %.0f bytes are shown, %.0f are stored", (double)w->status.bytes_moved,
              stored(plan_ring(w, 0)));
    plan_deinit(w);
}

/* The one key of the default keyspace has no known size, and the stores have old versions. */
Test(progress, the_estimate_is_right_soon_after_a_restart)
{
    kv_plan plan = KV_PLAN_INIT;

    plan_init(w, kvt_env_u64("SEED", 1));
    plan_form(w, 4, true);
    keys = 200;
    for (unsigned i = 0; i < 2; i++)
        fill(false);
    for (unsigned i = 0; i < w->old; i++) {
        plan_close(w, i);
        plan_open(w, i, 0);
    }
    kv_sim_run(w->sim, 5 * KVI_SECOND_NS);
    plan_remove(w, 3, &plan);
    truth = to_move(plan_ring(w, 0));
    PLAN_MUST(w, is_close((double)plan.bytes / truth, 1, SIZE_ERROR),
              "wrong estimate: %.0f bytes were planned for %.0f", (double)plan.bytes, truth);
    plan_deinit(w);
}

/* The newcomer reports that it has the next document, which the node that is asked lacks. */
Test(progress, the_share_stays_while_others_have_a_newer_document)
{
    kvi_plan_state before, after;
    kvi_decisions *d;

    begin_slow_join(3, 100);
    d = &w->db[0][0]->store->node->decisions;
    kvi_progress_state(d, &before);
    cr_assert(kvi_advance_receive_progress(d, w->node[3],
                                           &(kvi_wire_progress){.epoch = before.epoch + 1}));
    kvi_progress_state(d, &after);
    PLAN_MUST(w, before.bytes_done > 0 && after.bytes_done == before.bytes_done,
              "wrong share: it goes from %.0f to %.0f bytes", (double)before.bytes_done,
              (double)after.bytes_done);
    plan_deinit(w);
}

static void judge_partitions(unsigned machine, uint64_t partitions)
{
    const kvi_ring *ring = plan_ring(w, machine);
    kvi_plan_state state;

    kvi_progress_state(&w->db[machine][0]->store->node->decisions, &state);
    PLAN_MUST(w, !kvi_ring_target(ring) || state.partitions == partitions,
              "wrong count: %u partitions, not %u", (unsigned)state.partitions,
              (unsigned)partitions);
    PLAN_MUST(w, !kvi_ring_is_turned(ring) || state.partitions_done == partitions,
              "wrong count: %u partitions have moved", (unsigned)state.partitions_done);
}

/* The bytes that have arrived can hide a missing share in the total, so this checks each report. */
static void judge_donors(unsigned machine)
{
    const kvi_decisions *d = &w->db[machine][0]->store->node->decisions;
    const kvi_ring *ring = plan_ring(w, machine);

    for (unsigned i = 0; i < w->old && kvi_ring_target(ring); i++) {
        kvi_report report;

        kvi_progress_report_of(d, w->node[i], &report);
        PLAN_MUST(w, report.progress.epoch != kvi_ring_epoch(ring) || report.progress.bytes > 0,
                  "wrong estimate: machine %u reports no bytes to machine %u", i, machine);
    }
}

/* Each stage has its own document, which the members adopt one after the other. */
Test(progress, the_total_stays_while_others_have_an_older_document)
{
    uint64_t partitions;
    bool turned = false;

    begin_slow_join(4, 200);
    partitions = partitions_to_move(plan_ring(w, 0));
    /* A summary counts as evenly spread (rebalance/volume.h, 3), which so few keys are not. */
    truth = 3.0 * keys * (sizeof keys + VALUE_LEN) * (double)partitions /
            (double)kvi_ring_replicas(plan_ring(w, 0));
    for (unsigned ms = 0; kvi_ring_target(plan_ring(w, 0)); ms++) {
        kvi_plan_state state;

        kvi_progress_state(&w->db[0][0]->store->node->decisions, &state);
        PLAN_MUST(w, ms < 60000, "the plan does not end");
        PLAN_MUST(w, is_close((double)state.bytes / truth, 1, SIZE_ERROR),
                  "wrong estimate: the total is %.0f bytes, not %.0f", (double)state.bytes, truth);
        for (unsigned i = 0; i <= w->old; i++) {
            judge_partitions(i, partitions);
            judge_donors(i);
        }
        turned = turned || kvi_ring_is_turned(plan_ring(w, 0));
        kv_sim_run(w->sim, KVI_MS_NS);
    }
    PLAN_MUST(w, turned && partitions > 0, "no sample shows a turned plan that moves partitions");
    plan_deinit(w);
}
