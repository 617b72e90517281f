/*
 * A simulated network that implements the transport interface (kv_transport of kv.h). It has
 * endpoints with addresses, messages are events in virtual time, and faults are random or network
 * partitions of single directions.
 *
 * 1. A sent message is copied, and may be lost, duplicated or delayed, as the seed determines. A
 *    partition is checked when the message is sent and again when it arrives.
 * 2. Messages that have arrived wait at the endpoint until its store steps. The endpoint's `notify`
 *    tells the code that steps the store. If the store has no space for a message, that message and
 *    all later ones wait, from any sender, until a resume. A message in flight to an endpoint that
 *    stops is never delivered, even if another store listens at the same address by then.
 * 3. If a store waits in a step, the simulation continues until the store has something to do.
 * 4. Senders are authenticated: the address of a message is that at which its sender listens.
 * 5. An endpoint's address changes only while no store listens at it.
 * 6. Links may have high latency and low bandwidth (sim_links.h). A send to a full queue is
 *    KV_EBUSY. If a store stops, the messages in its queues are lost.
 * 7. A client may start without listening. The client's first message to a machine opens a
 *    connection. That machine can answer only to the name of the connection: the client's address,
 *    '#' and a serial number. As with TCP, a connection ends if the client or the machine stops, or
 *    if one of its messages is lost or meets a partition in either direction. Answers in flight are
 *    lost then.
 * 8. An endpoint with `reports` has KV_TRANSPORT_REPORTS. It reports each send on a path that is
 *    cut, or to an address at which no store listens.
 * 9. A link with a set-up time (sim_links.h) carries messages over a connection, which the first
 *    message opens. Messages wait until the connection is set up. They are lost if no store listens
 *    then, or if the path is cut. If the receiver stops, the connection ends when the reset has
 *    arrived. With `like_tcp`, the sender reports resets and refusals, and reports a cut path after
 *    KVI_SIM_NET_CONNECT_NS. These reports replace those of `reports` (8).
 *
 * One thread.
 */
#ifndef KVI_SIM_NET_H
#define KVI_SIM_NET_H

#include "sim/sim_links.h"
#include "sim/sim_routes.h"
#include "sim/sim_world.h"
#include "system/base/list.h"
#include "system/base/slice.h"

#define KVI_SIM_NET_MESSAGE_MAX (64u << 10)
#define KVI_SIM_NET_ADDRESS_MAX KVI_SIM_ADDRESS_MAX
#define KVI_SIM_NET_CONNECT_NS  (5 * KVI_SECOND_NS) /* the timeout of a connection's set-up */

typedef struct kvi_sim_net kvi_sim_net;

/** Called for every sent message, before random faults are chosen for it. Must not send. */
typedef void kvi_sim_tap_fn(void *user, unsigned from, unsigned to, kvi_slice message);

/** A message that a store has sent, and that is not lost so far. */
typedef struct kvi_sim_flight {
    unsigned from, to;
    kvi_slice message;
    bool urgent;
    uint64_t arrival_ns;
} kvi_sim_flight;

/** Called when a message leaves its sender, but not for a duplicate that the network makes. Must
 *  not send. */
typedef void kvi_sim_flight_fn(void *user, const kvi_sim_flight *flight);

/** The connection of one machine to the network. */
typedef struct kvi_sim_endpoint {
    kvi_sim_net *net;
    unsigned index;
    char address[KVI_SIM_NET_ADDRESS_MAX + 1];
    kv_inbox *inbox; /* NULL: no store listens */
    uint64_t life;   /* number of times that a store has started on this endpoint */
    kvi_list arrived;
    bool woken, blocked, paused;
    uint8_t role;       /* KV_ROLE_… of this endpoint's credential */
    bool only_connects; /* the last store that used this endpoint did not listen for connections */
    bool reports;       /* the transport reports failed sends; set before kvi_sim_net_transport() */
    /* Called when the endpoint's store has work, and should be stepped. */
    void (*notify)(void *user);
    /* Called in each step of the transport, before it delivers messages. May be NULL. */
    void (*stepped)(void *user);
    void *user;
} kvi_sim_endpoint;

/** Times in ns, probabilities in parts per million. */
typedef struct kvi_sim_net_knobs {
    uint64_t delay_min_ns, delay_max_ns, slow_ns;
    uint32_t loss_ppm, duplicate_ppm, slow_ppm;
} kvi_sim_net_knobs;

struct kvi_sim_net {
    kvi_sim_world *world;
    const kvi_mem *mem;
    kvi_sim_net_knobs knobs;
    unsigned count;
    kvi_sim_endpoint *endpoints;
    bool *cuts; /* cuts[from * count + to] is true if the link is cut in that direction */
    uint64_t *connections; /* [client * count + to]: serial number of the connection; 0: none */
    uint8_t injected_role; /* KV_ROLE_… of the messages of kvi_sim_net_inject() */
    bool like_tcp;         /* senders report resets and refusals; set before the stores start */
    kvi_sim_routes paths;
    kvi_sim_links links;
    kvi_list flying;
    uint64_t sent, lost;
    uint64_t opened;      /* number of connections that clients have opened */
    uint64_t unconnected; /* sends to a running client whose address named no open connection */
    kvi_sim_tap_fn *tap;
    void *tap_user;
    kvi_sim_flight_fn *watch; /* set by tests; NULL: none */
    void *watch_user;
};

/** Creates count endpoints with the addresses "m0", "m1" and so on. KV_ENOMEM. */
int kvi_sim_net_init(kvi_sim_net *net, kvi_sim_world *world, const kvi_mem *mem, unsigned count)
    KVI_NODISCARD;
/** Frees the network. No store may use it any more. */
void kvi_sim_net_deinit(kvi_sim_net *net);

/** Changes the address of an endpoint at which no store listens. */
void kvi_sim_endpoint_move(kvi_sim_endpoint *e, const char *address);

/** Returns the transport for kv_options.transport of the machine's store. */
void kvi_sim_net_transport(kvi_sim_endpoint *e, kv_transport *out);

/** Returns whether a message has arrived or wake was called. */
bool kvi_sim_endpoint_ready(const kvi_sim_endpoint *e);

/** Sends a message that seems to come from this address, but not from a store. For tests with
 *  malicious peers. */
int kvi_sim_net_inject(kvi_sim_net *net, const char *from, unsigned to, const void *bytes,
                       size_t len) KVI_NODISCARD;

/** Sets the function that sees every message. tap NULL: none. */
void kvi_sim_net_tap(kvi_sim_net *net, kvi_sim_tap_fn *tap, void *user);

#endif
