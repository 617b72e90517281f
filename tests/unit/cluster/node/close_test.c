/*
 * lib/cluster/node/open.c: a node that closes normally returns the writes that it coordinates for
 * other nodes, so that those can finish them.
 */
#include "support/nodes.h"
#include "support/receive.h"
#include "support/tags.h"

#define PUTS 40u

typedef struct put {
    kvi_request r;
    char key[16];
    bool ended;
} put;

static void ended(kvi_request *r)
{
    KVI_CONTAINER_OF(r, put, r)->ended = true;
}

static void begin_puts(nodes *n, unsigned at, put *puts)
{
    for (unsigned i = 0; i < PUTS; i++) {
        put *p = &puts[i];

        memset(p, 0, sizeof *p);
        (void)snprintf(p->key, sizeof p->key, "key-%u", i);
        p->r.call = KVI_REQUEST_PUT;
        p->r.space = KVI_RING_SPACE_DEFAULT;
        p->r.timeout_ns = 5000 * MS;
        p->r.key = p->r.value = kvi_slice_of(p->key, strlen(p->key));
        p->r.done = ended;
        kvi_buf_init(&p->r.object, &n->mem);
        kvi_buf_init(&p->r.sealed, &n->mem);
        kvi_node_begin(n->m[at].node, &p->r);
    }
}

/* Runs until all puts have succeeded. Returns how many milliseconds that took. */
static unsigned wait_for(nodes *n, put *puts)
{
    unsigned ms = 0;

    for (unsigned i = 0; i < PUTS; i++) {
        for (; !puts[i].ended; ms++)
            nodes_run(n, 1);
        cr_assert_eq(puts[i].r.err, KV_OK, "%s: %s", puts[i].key, puts[i].r.detail);
        kvi_buf_deinit(&puts[i].r.object);
        kvi_buf_deinit(&puts[i].r.sealed);
    }
    return ms;
}

/* The coordinator closes when the writes have already reached it. They must end sooner than if the
 * other nodes had to ask for their outcome. */
Test(node_close, others_finish_its_writes_at_once, TAGS(clock))
{
    for (unsigned later = 2; later < 5; later++) {
        nodes *n = nodes_form(4);
        put puts[PUTS];
        unsigned ms;

        begin_puts(n, 3, puts);
        (void)wait_for(n, puts);
        begin_puts(n, 3, puts);
        nodes_run(n, later);
        nodes_close(n, 0);
        ms = wait_for(n, puts);
        cr_assert_leq(ms, 15, "it took %u ms", ms);
        nodes_end(n);
    }
}

/* After a generation has begun, the objects of the puts have to be read again. That fails, and is
 * tried again after a pause. The clock of a simulated machine stands still while it closes. */
Test(node_close, waits_for_no_pause_of_a_write, TAGS(clock), .timeout = 20)
{
    nodes *n = nodes_form(3);
    kvi_node *node = n->m[0].node, *paused = n->m[2].node;
    kvi_wire_message m = {.kind = KVI_WIRE_GENERATION, .u.generation.generation = 1};
    put puts[PUTS];

    n->m[2].node = NULL; /* the puts go on for its replica after they were answered */
    begin_puts(n, 0, puts);
    (void)wait_for(n, puts);
    for (unsigned i = 0; i < PUTS; i++) {
        m.u.generation.range =
            kvi_ring_range(node->cluster.ring, kvi_ring_token(node->cluster.ring, puts[i].r.key));
        kvt_receive(node->replication, kvi_node_id(n->m[1].node), &m);
    }
    nodes_run(n, 5);
    node->storage.closing = true; /* reads fail from now on */
    cr_assert_not(kvi_coordinator_idle(node->coordinator));
    nodes_close(n, 0);
    n->m[2].node = paused;
    nodes_end(n);
}
