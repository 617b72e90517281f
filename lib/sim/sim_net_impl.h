/*
 * The messages of the simulated network. sim_net_transport.c sends and delivers them, and sim_net.c
 * carries them. One thread.
 */
#ifndef KVI_SIM_NET_IMPL_H
#define KVI_SIM_NET_IMPL_H

#include "sim/sim_net.h"

/** What a simulated packet (parcel) carries. A reset or a refusal travels like a message, to the
 *  machine that has opened the connection. */
enum kvi_sim_content { KVI_SIM_MESSAGE, KVI_SIM_RESET, KVI_SIM_REFUSAL };

/** A message in flight, or waiting at its receiver. */
typedef struct kvi_sim_parcel {
    kvi_sim_event event;
    kvi_list link;
    kvi_sim_net *net;
    unsigned from; /* the sending machine; net->count if the sender is not a machine */
    unsigned to;
    uint8_t role;  /* KV_ROLE_… of the sender */
    uint64_t life; /* the receiver's `life`, which changes at a restart, at the time of sending */
    size_t len;
    uint64_t left_ns;                          /* when the message has left the sender's queue */
    char address[KVI_SIM_NET_ADDRESS_MAX + 1]; /* the sender's address */
    uint64_t serial;  /* serial number of the client's connection; 0: none */
    bool from_client; /* if `serial` is not 0: the sender is the client end of that connection */
    bool urgent;
    enum kvi_sim_content content;
    uint8_t bytes[];
} kvi_sim_parcel;

static inline void kvi_sim_parcel_free(kvi_sim_parcel *p)
{
    kvi_list_remove(&p->link);
    kvi_mem_free(p->net->mem, p);
}

/** Returns whether messages of this length cannot get through. */
static inline bool kvi_sim_net_is_cut(const kvi_sim_net *net, unsigned from, unsigned to,
                                      size_t len)
{
    return from < net->count && (net->cuts[(size_t)from * net->count + to] ||
                                 !kvi_sim_routes_fits(&net->paths, from, to, len));
}

/** Returns the serial number of the connection from `client` to the machine `to`. The client is one
 *  that does not listen. */
static inline uint64_t *kvi_sim_net_connection(const kvi_sim_net *net, unsigned client, unsigned to)
{
    return &net->connections[(size_t)client * net->count + to];
}

/** Returns a message with space for len bytes, or NULL if there is no memory. */
kvi_sim_parcel *kvi_sim_parcel_new(kvi_sim_net *net, unsigned from, const char *address,
                                   unsigned to, size_t len);
/** Sends a message over its link, through the link's simulated connection if the link needs one.
 *  Takes ownership of p. */
void kvi_sim_parcel_send(kvi_sim_endpoint *e, kvi_sim_parcel *p);
/** Resets the connections that other machines have to an endpoint that stops. */
void kvi_sim_net_reset_connections(const kvi_sim_endpoint *e);

#endif
