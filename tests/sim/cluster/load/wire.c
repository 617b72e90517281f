/*
 * Judges what the stores of a loaded seed send; see load.h.
 *
 * A value is found by its mark, in whatever message. No message with a value is repeated while it
 * is on its way. Two different ones may *cross* with the same value, because a comparison does not
 * know what is on its way, and may interrupt a strong write. Except for pages, that must be rare.
 * Other messages are compared by their bytes. A few of those may be repeated, because a node asks
 * some questions by the clock, or before it has measured a round trip.
 */
#include <stdio.h>
#include <string.h>

#include "cluster/wire/message.h"
#include "sim/cluster/load/load.h"
#include "system/base/hash.h"

#define FINISHED_PART 20u /* one in this number of writes may be finished by another node */
#define CROSSED_FREE  2u  /* values of one seed */
#define REPEATED_FREE 20u
#define REPEATED_PART 100u           /* one in this number of messages may be a repetition */
#define PAGE_NS       (3 * SWARM_MS) /* in which a node reads a page */

/* Notes that something is on its way. Returns for how long an earlier copy still is, or 0. within:
 * a number that the two copies must share, too. */
static uint64_t note_flight(load_cluster *l, const kvi_sim_flight *f, const uint8_t *bytes,
                            size_t len, uint64_t within)
{
    uint64_t hash = kvi_hash64(bytes, len, within + f->from * LOAD_MACHINES + f->to);
    load_flight *slot = &l->wire.flights[hash % LOAD_FLIGHTS];
    uint64_t now_ns = load_now(l);
    uint64_t left_ns =
        slot->hash == hash && slot->arrival_ns > now_ns ? slot->arrival_ns - now_ns : 0;

    *slot = (load_flight){hash, f->arrival_ns};
    return left_ns;
}

/* Returns true if the put and a change of the ring may both have sent the value. */
static bool is_put_in_change(const load_cluster *l, const load_key *k)
{
    return l->change_begin_ns && k->put_ns <= l->change_end_ns &&
           k->put_ns + l->plan.timeout_ms * SWARM_MS >= l->change_begin_ns;
}

/* Returns true if the message may be the page that a comparison has just asked for. That sends a
 * value even if it is still on its way; see lib/OVERLOAD.md. A fragment does not show its kind. */
static bool may_be_page(const load_cluster *l, const kvi_sim_flight *f, unsigned kind)
{
    uint64_t fetched_ns = l->wire.fetched_ns[f->to][f->from], now_ns = load_now(l);

    if (kind == KVI_WIRE_SCAN_ANSWER)
        return true;
    return fetched_ns != 0 && now_ns >= fetched_ns && now_ns < fetched_ns + PAGE_NS;
}

static void saw_value(load_cluster *l, const kvi_sim_flight *f, load_key *k, const uint8_t *mark,
                      const uint8_t *message, uint64_t message_hash)
{
    uint64_t now_ns = load_now(l), life_ns = 3 * SWARM_MS * l->plan.timeout_ms, left_ns;
    unsigned number = (unsigned)(k - l->keys), kind = message[0];
    bool repeated;

    l->wire.values_end_ns = kvi_max_u64(l->wire.values_end_ns, f->arrival_ns);
    l->wire.dead_keys += l->scanning && k->state == LOAD_DEAD;
    if (l->faulty || l->scanning || (k->read_ns && now_ns < k->read_ns + life_ns))
        return;
    (void)load_judge(l, LOAD_RULE_REFUSAL, !k->busy,
                     "the value of key %u is sent after its put was KV_EBUSY", number);
    k->sent = true;
    if (is_put_in_change(l, k) || load_may_be_late(l))
        return;
    left_ns = note_flight(l, f, mark, LOAD_MARK_LEN + LOAD_DIGITS, 0);
    repeated = note_flight(l, f, mark, LOAD_MARK_LEN + LOAD_DIGITS, message_hash) > 0;
    (void)load_judge(
        l, LOAD_RULE_RESENT,
        !repeated && (left_ns == 0 || may_be_page(l, f, kind) || ++l->wire.crossed <= CROSSED_FREE),
        "machine %u sends the value of key %u to machine %u again (kind %u), %.3f s after "
        "its put began and %.3f s before an earlier copy arrives",
        f->from, number, f->to, kind, load_seconds(now_ns - k->put_ns), load_seconds(left_ns));
    if (now_ns > k->put_ns + life_ns || (k->put_ns < l->change_begin_ns))
        return;
    /* The put sends n copies. A request for a promise that its proposal has overtaken is answered
     * with another one, and causes a refresh. That takes two for each other replica. */
    k->copies++;
    (void)load_judge(l, LOAD_RULE_COPIES, k->copies <= 3 * l->plan.n - 1,
                     "the value of key %u is sent %u times, last from machine %u to %u (kind %u)",
                     number, k->copies, f->from, f->to, kind);
}

static void saw_key(load_cluster *l, const kvi_sim_flight *f, const load_key *k)
{
    l->wire.dead_keys += l->scanning && k->state == LOAD_DEAD && !k->undecided;
    l->wire.far_keys += load_site(l, f->from) != load_site(l, f->to);
}

static void find_marks(load_cluster *l, const kvi_sim_flight *f, const uint8_t *message, size_t len)
{
    const uint8_t *at = message, *end = message + len;
    uint64_t hash = kvi_hash64(message, len, 0);

    for (; (at = memchr(at, '#', (size_t)(end - at))) != NULL; at++) {
        load_key *k;

        if ((size_t)(end - at) < LOAD_MARK_LEN + LOAD_DIGITS)
            return;
        k = load_key_at(l, at + LOAD_MARK_LEN);
        if (k && (uint64_t)(k - l->keys) == l->wire.traced)
            fprintf(stderr, "%.4f to %.4f: %.12s from machine %u to %u in a message of kind %u\n",
                    load_seconds(load_now(l)), load_seconds(f->arrival_ns), (const char *)at,
                    f->from, f->to, message[0]);
        if (k && memcmp(at, LOAD_VALUE_MARK, LOAD_MARK_LEN) == 0)
            saw_value(l, f, k, at, message, hash);
        else if (k && memcmp(at, LOAD_KEY_MARK, LOAD_MARK_LEN) == 0)
            saw_key(l, f, k);
    }
}

/* Returns true for the kinds that a node puts before other messages, like a header. */
static bool is_preamble(uint8_t kind)
{
    return kind == KVI_WIRE_WATERMARKS || kind == KVI_WIRE_SESSION || kind == KVI_WIRE_HISTORY;
}

/* Goes through the messages of an envelope. Each begins with its length, and then its kind. */
void load_watch(void *load, const kvi_sim_flight *f)
{
    load_cluster *l = load;
    const uint8_t *bytes = f->message.data;
    size_t at = KVI_WIRE_HEADER_LEN;

    while (at < f->message.len) {
        size_t len = 0;
        bool more = true;

        for (unsigned shift = 0; more && at < f->message.len && shift < 28; shift += 7) {
            len |= (size_t)(bytes[at] & 0x7f) << shift;
            more = bytes[at++] & 0x80;
        }
        if (len == 0 || len > f->message.len - at) {
            (void)load_judge(l, LOAD_RULE_CALLS, false, "machine %u sends no envelope", f->from);
            return;
        }
        find_marks(l, f, bytes + at, len);
        if (bytes[at] == KVI_WIRE_SCAN)
            l->wire.fetched_ns[f->from][f->to] = f->arrival_ns;
        if (!f->urgent && !load_may_be_late(l) &&
            (!is_preamble(bytes[at]) || at + len == f->message.len)) {
            bool repeated = note_flight(l, f, bytes + at, len, 0) > 0;

            l->wire.messages++;
            l->wire.repeated += repeated;
            l->wire.repeated_kinds[bytes[at]] += repeated;
        }
        at += len;
    }
}

/* If a coordinator is slow, another node may finish its write, and sends the value to the replicas
 * once more. That must be rare. */
static void judge_copies(load_cluster *l)
{
    uint64_t puts = 0, copies = 0;

    for (const load_key *k = l->keys; k < l->keys + l->count; k++) {
        puts += k->copies > 0;
        copies += k->copies;
    }
    (void)load_judge(l, LOAD_RULE_COPIES, copies <= l->plan.n * (puts + 1 + puts / FINISHED_PART),
                     "the values of %llu puts are sent %llu times", (unsigned long long)puts,
                     (unsigned long long)copies);
}

void load_judge_wire(load_cluster *l)
{
    const load_wire *w = &l->wire;
    unsigned most = 0;

    judge_copies(l);
    for (unsigned kind = 1; kind < sizeof w->repeated_kinds / sizeof *w->repeated_kinds; kind++)
        most = w->repeated_kinds[kind] > w->repeated_kinds[most] ? kind : most;
    (void)load_judge(l, LOAD_RULE_RESENT,
                     w->repeated <= REPEATED_FREE + w->messages / REPEATED_PART,
                     "%llu of %llu messages were sent while the same was on its way, %llu of "
                     "them of kind %u",
                     (unsigned long long)w->repeated, (unsigned long long)w->messages,
                     (unsigned long long)w->repeated_kinds[most], most);
}
