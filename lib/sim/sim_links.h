/*
 * Distance and bandwidth in a simulated network. A *shape* sets both for all links. Without one,
 * links have no distance and no limit of bandwidth.
 *
 * 1. Each machine is at a site, and initially each machine has a site of its own. A message to
 *    another site takes far_ns longer.
 * 2. With a rate, a message waits in a queue at its sender until the messages before it have left.
 *    A full queue refuses it. An empty queue takes any message.
 * 3. An urgent message overtakes the queue and is never refused, but its bytes delay later ones.
 * 4. With a shape, the non-urgent messages from one machine to another arrive in order, as on a
 *    connection. Only a fault of the network reorders them.
 * 5. With per_site, the machines of a site share one queue to each other site. Messages within a
 *    site have no queue.
 * 6. Each direction may have its own latency, and a time to set up a connection (see sim_net.h).
 */
#ifndef KVI_SIM_LINKS_H
#define KVI_SIM_LINKS_H

#include "system/base/mem.h"

typedef struct kvi_sim_link_shape {
    uint64_t far_ns;      /* one-way latency between two sites */
    uint64_t rate;        /* bytes that leave a queue in a second; 0: no limit */
    uint64_t queue_bytes; /* most bytes in a send queue; 0: no limit */
    bool per_peer;        /* a machine has one queue for each peer, instead of one for all */
    /* One queue for each direction between two sites; site numbers must be below the machine
     * count. */
    bool per_site;
} kvi_sim_link_shape;

/** The latency and the connection set-up time of one direction between two machines. */
typedef struct kvi_sim_link_times {
    uint64_t latency_ns; /* one-way latency, which is added to far_ns */
    uint64_t setup_ns;   /* time for the name lookup and handshakes; 0: needs no connection */
} kvi_sim_link_times;

/** One direction of the network link between two machines. */
typedef struct kvi_sim_link {
    kvi_sim_link_times times;
    uint64_t empty_ns;   /* the time at which the link's queue will be empty */
    uint64_t arrival_ns; /* arrival time of the link's last non-urgent message */
    uint64_t ready_ns;   /* when the set-up of its connection ends; 0: there is no connection */
    uint64_t life;       /* the receiver's `life` when it accepted the connection; 0: not yet */
} kvi_sim_link;

typedef struct kvi_sim_links {
    const kvi_mem *mem;
    uint32_t count; /* number of machines */
    kvi_sim_link_shape shape;
    uint32_t *sites;     /* the site of each machine; NULL until a shape is set */
    kvi_sim_link *links; /* the link between two machines is at [from * count + to] */
} kvi_sim_links;

/** When a message has left its sender, and when it arrives. */
typedef struct kvi_sim_passage {
    uint64_t left_ns, arrival_ns;
} kvi_sim_passage;

void kvi_sim_links_init(kvi_sim_links *l, const kvi_mem *mem, uint32_t count);
void kvi_sim_links_deinit(kvi_sim_links *l);

/** Sets the latency, bandwidth and queues of all links. Messages in flight keep their arrival
 *  times. KV_ENOMEM. */
int kvi_sim_links_shape(kvi_sim_links *l, const kvi_sim_link_shape *shape) KVI_NODISCARD;
/** Moves a machine to a site. kvi_sim_links_shape() must have been called. */
void kvi_sim_links_place(kvi_sim_links *l, uint32_t machine, uint32_t site);
/** Sets the delays of the link from `from` to `to`, in that direction only. kvi_sim_links_shape()
 *  must have been called. */
void kvi_sim_links_set_times(kvi_sim_links *l, uint32_t from, uint32_t to,
                             kvi_sim_link_times times);
/** Returns the link from `from` to `to` if it has a connection set-up time, or else NULL. `from`
 *  may be a number that belongs to no machine. */
kvi_sim_link *kvi_sim_links_with_setup(const kvi_sim_links *l, uint32_t from, uint32_t to);

/** Returns true if the queue has no space for a message of len bytes that is not urgent. */
bool kvi_sim_links_is_full(const kvi_sim_links *l, uint32_t from, uint32_t to, size_t len,
                           uint64_t now_ns);
/** Queues a message, and returns when it leaves the sender and when it arrives. delay_ns is the
 *  message's base delay, to which queueing, distance and the link's latency are added. */
kvi_sim_passage kvi_sim_links_pass(kvi_sim_links *l, uint32_t from, uint32_t to, size_t len,
                                   bool urgent, uint64_t now_ns, uint64_t delay_ns);
/** Called when the store of machine `from` has stopped. Ends the connections that the machine has
 *  opened, and empties its send queues. Queues that a whole site shares (per_site) are not
 *  emptied. */
void kvi_sim_links_clear(kvi_sim_links *l, uint32_t from);

#endif
