/*
 * The member's end of the channels of its clients (channel.h). The server puts the calls of each
 * channel in order, and stores the calls and their handles. The layer above, the *host*, checks,
 * runs and answers the calls.
 *
 * 1. A client has one channel at a member. The channel ends when the client closes or replaces it,
 *    or when its client session (clients/client_session.h) has ended. An idle channel is probed, so
 *    that the transport notices a client that has vanished.
 * 2. The calls of all channels may take an eighth of the memory budget. Further calls are refused,
 *    and their clients send them again. An idle channel may exceed the limit by one call, so that
 *    no client starves the others. A large call that was refused is not resent at once. Instead,
 *    the client sends a POLL with the call's length in `limit`. A refusal with `more` *invites* the
 *    client to send the call. Only one call is invited at a time.
 * 3. Nothing in a message is trusted. The role of the credential is checked for each call.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_CHANNEL_SERVER_H
#define KVI_CHANNEL_SERVER_H

#include "cluster/channel/service.h"
#include "system/base/map.h"

typedef struct kvi_server kvi_server;

/** The common header of the objects that a client's handle can name: snapshots and watches. It is
 *  their first field. */
typedef struct kvi_server_handle {
    void (*release)(struct kvi_server_handle *self);
} kvi_server_handle;

typedef struct kvi_server_channel {
    uint64_t id;
    kvi_service_peer client;
    size_t value_max; /* the size of the largest value that the client accepts */
    /* The number of open snapshots; maintained by the module that embeds the server. */
    uint32_t snapshots;
    /* private */
    /* The ids of the OPEN call that created the channel, and of the last call that has begun. */
    uint64_t opened_by, last;
    uint64_t heard_ns, probed_ns;
    kvi_list calls; /* in the order of their ids */
    kvi_map handles;
} kvi_server_channel;

/** A client's call, as the serving member sees it. The layer that runs the calls (the host) embeds
 *  it as the first field of a larger struct, which starts zeroed. */
typedef struct kvi_served {
    kvi_server *server;
    kvi_server_channel *channel; /* NULL once no client waits for the call */
    kvi_wire_channel_call m;     /* the call's message, without its body */
    kvi_buf body;
    bool released; /* a later call has released the snapshot or watch that this call would create */
    /* private */
    kvi_list link;
    size_t charged;
    uint32_t refs;
    bool begun, ended;
} kvi_served;

typedef struct kvi_server_ops {
    size_t call_bytes; /* the size of the struct that the layer above uses for a call */
    /* Checks a call that has arrived, and fills call->body. KV_ENOMEM refuses the call for now. */
    int (*take)(kvi_served *call, const kvi_service_peer *from, kvi_slice body);
    /* Begins a call when it is next in order. The implementer must later call kvi_served_end()
     * once. */
    void (*begin)(kvi_served *call);
    /* Sends the answer of a call that has ended, at once or later. May be called repeatedly for the
     * same call. */
    void (*answer)(kvi_served *call);
    /* Reports that no client waits for a running call any more. The layer above must not end the
     * call inside this function. */
    void (*abandon)(kvi_served *call);
    void (*deinit)(kvi_served *call);
} kvi_server_ops;

struct kvi_server {
    kvi_service *service; /* all pointers are borrowed */
    const kvi_server_ops *ops;
    const kvi_mem *mem;
    kvi_budget *budget;
    /* The module that embeds the server may read the next two fields. */
    kvi_map channels; /* maps a client's node id to its channel */
    size_t bytes;     /* the memory of all calls */
    /* private */
    uint64_t seed; /* secret hash seed, because clients choose the keys of the maps */
    size_t large_bytes;
    /* When the channels are next checked for silence, and the earliest time at which another client
     * may be invited to resend a refused large call. */
    uint64_t sweep_ns, invite_ns;
    bool stopped;
};

/** Initializes a server whose first fields the caller has set. seed: a secret seed for hash tables.
 *  Does not allocate. */
void kvi_server_init(kvi_server *s, uint64_t seed);
/** Ends all channels, and tells their clients. The calls that still run are freed as they end. */
void kvi_server_stop(kvi_server *s);
void kvi_server_receive(kvi_server *s, const kvi_service_peer *from,
                        const kvi_wire_channel_call *m);
/** Probes and ends channels, and lowers service->due_ns to the time of the next tick. */
void kvi_server_tick(kvi_server *s);

/** Fills in the channel's id and the time in the answer `a`, and sends it. */
void kvi_server_send(kvi_server *s, const kvi_server_channel *channel, kvi_wire_channel_answer *a);

/** Returns the snapshot or watch that has the handle `id` in this channel, or NULL. */
kvi_server_handle *kvi_server_find_handle(const kvi_server *s, const kvi_server_channel *channel,
                                          uint64_t id);
/** Registers `handle` under the id of a call. The call must still have its channel. Returns KV_OK
 *  or KV_ENOMEM. */
int kvi_served_add_handle(kvi_served *call, kvi_server_handle *handle) KVI_NODISCARD;
/** Releases a handle, if the channel has it. */
void kvi_server_release_handle(kvi_server *s, kvi_server_channel *channel, uint64_t id);

/** Marks a call as ended, and asks the module that embeds the server to answer it. This may free
 *  the call. If `failed` is set and the call is an OPEN, its channel is closed. */
void kvi_served_end(kvi_served *call, bool failed);
/** A reference keeps a call allocated, so that the host can still use the call after it has
 *  ended. */
void kvi_served_ref(kvi_served *call);
void kvi_served_unref(kvi_served *call);
/** Updates the charge to the memory budget after call->body has changed its size. */
void kvi_served_settle(kvi_served *call);

#endif
