/*
 * The handover of generations to nodes that enter a preference list; see the header for the
 * contract.
 */
#include "cluster/tombstones/handover.h"

#include "cluster/port/resend.h"

#include "cluster/replica/placement.h"
#include "system/base/bytes.h"

static const kvi_backoff ASK = {.first_ns = KVI_HANDOVER_PAUSE_NS,
                                .max_ns = KVI_HANDOVER_PAUSE_MAX_NS};

static const kvi_backoff POLL = {.first_ns = KVI_HANDOVER_POLL_NS,
                                 .max_ns = KVI_HANDOVER_PAUSE_MAX_NS};

void kvi_handover_init(kvi_handover *h, kvi_replica *r)
{
    *h = (kvi_handover){.replica = r, .poll.due_ns = UINT64_MAX};
}

void kvi_handover_deinit(kvi_handover *h)
{
    kvi_mem_free(h->replica->mem, h->items);
    kvi_handover_init(h, h->replica);
}

static uint32_t range_of(const kvi_ring *ring, uint32_t partition)
{
    return kvi_ring_range(ring, kvi_ring_first_token(ring, partition));
}

static int put_item(kvi_buf *list, uint32_t partition, uint64_t generation)
{
    uint8_t item[KVI_WIRE_GENERATION_LEN];

    kvi_put_u32(item, partition);
    kvi_put_u64(item + 4, generation);
    return kvi_buf_append(list, item, sizeof item);
}

static void send_list(const kvi_handover *h, uint64_t to, bool answer, const kvi_buf *list)
{
    const kvi_replica *r = h->replica;
    kvi_wire_message m = {
        .kind = KVI_WIRE_HANDOVER,
        .u.handover = {kvi_ring_epoch(r->cluster->ring), answer, kvi_buf_slice(list)}};

    r->effects->ops->send(r->effects, to, &m);
}

/* Returns the node of the partition's old preference list to ask for its generation; 0: none. Each
 * round of requests picks another node, and prefers reachable ones. */
static uint64_t pick_donor(const kvi_handover *h, uint32_t partition)
{
    const kvi_cluster *c = h->replica->cluster;
    kvi_preference list = kvi_preference_of(c->ring, partition);
    uint64_t donor = 0;

    for (unsigned i = 0; i < list.count; i++) {
        uint64_t node = list.nodes[(h->ask.tries + i) % list.count];

        if (kvi_ring_is_lost_or_missed(c->ring, node))
            continue;
        if (c->reachable(c->user, node))
            return node;
        donor = donor ? donor : node;
    }
    return donor;
}

static bool enters(const kvi_cluster *c, uint32_t partition)
{
    return kvi_preference_names(kvi_ring_target(c->ring), partition, c->self) &&
           !kvi_preference_names(c->ring, partition, c->self);
}

/* Lists the partitions to whose preference lists the plan adds this node. Returns false if there is
 * no memory. */
static bool list_items(kvi_handover *h)
{
    const kvi_cluster *c = h->replica->cluster;
    kvi_buf items;

    kvi_handover_deinit(h);
    kvi_buf_init(&items, h->replica->mem);
    for (uint32_t p = 0; p < UINT32_C(1) << kvi_ring_bits(c->ring); p++) {
        kvi_handover_item item = {.partition = p};

        if (enters(c, p) && pick_donor(h, p) != 0 && kvi_buf_append(&items, &item, sizeof item)) {
            kvi_buf_deinit(&items);
            return false;
        }
    }
    h->items = (void *)items.data;
    h->count = (uint32_t)(items.len / sizeof *h->items);
    h->epoch = kvi_ring_epoch(c->ring);
    return true;
}

/* Asks a donor for the generation of each item from index `first` on, if the item's old preference
 * list has that donor. Skips items that this round has already requested. */
static void ask_donor(kvi_handover *h, uint64_t donor, uint32_t first)
{
    const kvi_ring *ring = h->replica->cluster->ring;
    kvi_buf list;
    int err = KV_OK;

    kvi_buf_init(&list, h->replica->mem);
    for (kvi_handover_item *item = h->items + first; !err && item < h->items + h->count; item++) {
        if (item->asked || !kvi_preference_names(ring, item->partition, donor))
            continue;
        item->asked = true;
        err = put_item(&list, item->partition, 0);
    }
    if (!err)
        send_list(h, donor, false, &list);
    kvi_buf_deinit(&list);
}

static void ask_round(kvi_handover *h)
{
    const kvi_cluster *c = h->replica->cluster;
    uint64_t answer_ns = c->now_ns;

    for (uint32_t i = 0; i < h->count; i++)
        h->items[i].asked = h->items[i].answered;
    for (uint32_t i = 0; i < h->count; i++) {
        uint64_t donor;

        if (h->items[i].asked)
            continue;
        donor = pick_donor(h, h->items[i].partition);
        ask_donor(h, donor, i);
        answer_ns = kvi_max_u64(answer_ns, kvi_resend_answer_ns(c, donor));
    }
    kvi_retry_tried(&h->ask, ASK, answer_ns);
}

/* Stores the generations that donors have sent, and repeats failed writes. Removes the items whose
 * generations are durable. */
static void store_answers(kvi_handover *h)
{
    kvi_generations *all = &h->replica->generations;
    const kvi_cluster *c = h->replica->cluster;
    uint32_t kept = 0;
    bool waits = false;

    for (uint32_t i = 0; i < h->count; i++) {
        const kvi_handover_item *item = &h->items[i];
        kvi_wire_generation heard = {range_of(c->ring, item->partition), item->generation};

        if (item->answered && kvi_generations_of(all, c->ring, heard.range).own >= heard.generation)
            continue;
        if (item->answered) {
            kvi_generations_receive(all, &heard);
            waits = true;
        }
        h->items[kept++] = *item;
    }
    h->count = kept;
    if (waits)
        kvi_retry_tried(&h->poll, POLL, c->now_ns);
    else
        h->poll.due_ns = UINT64_MAX;
}

static void answer(const kvi_handover *h, uint64_t to, kvi_slice asked)
{
    const kvi_replica *r = h->replica;
    const kvi_ring *ring = r->cluster->ring;
    kvi_buf list;
    int err = KV_OK;

    kvi_buf_init(&list, r->mem);
    for (size_t at = 0; !err && at < asked.len; at += KVI_WIRE_GENERATION_LEN) {
        uint32_t p = kvi_get_u32(kvi_slice_bytes(asked) + at);

        if (p >> kvi_ring_bits(ring) == 0 && kvi_preference_names(ring, p, r->cluster->self))
            err = put_item(&list, p,
                           kvi_generations_of(&r->generations, ring, range_of(ring, p)).own);
    }
    if (!err) /* without an answer, the requester asks again */
        send_list(h, to, true, &list);
    kvi_buf_deinit(&list);
}

/* Records the generations in a donor's answer, which is sorted by partition like h->items. */
static void take_answer(kvi_handover *h, uint64_t from, kvi_slice list)
{
    const kvi_cluster *c = h->replica->cluster;
    kvi_handover_item *item = h->items, *end = h->items + h->count;

    for (size_t at = 0; at < list.len; at += KVI_WIRE_GENERATION_LEN) {
        const uint8_t *bytes = kvi_slice_bytes(list) + at;
        uint32_t p = kvi_get_u32(bytes);

        while (item < end && item->partition < p)
            item++;
        if (item == end || item->partition != p || item->answered ||
            !kvi_preference_names(c->ring, p, from))
            continue;
        item->answered = true;
        item->generation = kvi_get_u64(bytes + 4);
        kvi_retry_reset(&h->poll);
    }
}

void kvi_handover_receive(kvi_handover *h, uint64_t from, const kvi_wire_handover *m)
{
    const kvi_ring *ring = h->replica->cluster->ring;

    if (!ring || m->epoch != kvi_ring_epoch(ring))
        return;
    if (!m->answer)
        answer(h, from, m->list);
    else if (h->epoch == m->epoch && h->count > 0)
        take_answer(h, from, m->list);
}

static uint64_t due_ns(const void *module)
{
    const kvi_handover *h = module;

    if (!kvi_placement_awaits_handover(h->replica->updates))
        return UINT64_MAX;
    if (h->epoch != 0 && h->epoch != kvi_ring_epoch(h->replica->cluster->ring))
        return 0;
    return kvi_min_u64(h->ask.due_ns, h->poll.due_ns);
}

static void tick(void *module)
{
    kvi_handover *h = module;
    kvi_updates *all = h->replica->updates;
    const kvi_cluster *c = h->replica->cluster;

    if (!kvi_placement_awaits_handover(all)) {
        if (all->handed_epoch != 0) /* the next document of the same plan needs no handover */
            all->handed_epoch = c->ring && kvi_ring_target(c->ring) ? kvi_ring_epoch(c->ring) : 0;
        if (h->epoch != 0)
            kvi_handover_deinit(h);
        return;
    }
    if (c->now_ns < due_ns(h))
        return;
    if (h->epoch != kvi_ring_epoch(c->ring) && !list_items(h)) {
        h->ask.due_ns = c->now_ns + KVI_HANDOVER_PAUSE_MAX_NS;
        return;
    }
    if (kvi_retry_is_due(&h->poll, c->now_ns))
        store_answers(h);
    if (h->count == 0)
        all->handed_epoch = h->epoch;
    else if (kvi_retry_is_due(&h->ask, c->now_ns))
        ask_round(h);
}

const kvi_timer kvi_handover_timer = {.due_ns = due_ns, .run = tick, .follows = true};
