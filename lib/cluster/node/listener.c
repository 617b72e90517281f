/*
 * The listener of a gateway; see the header for the contract.
 */
#include "cluster/node/listener.h"

#include <stdio.h>
#include <string.h>

#include "cluster/port/role.h"
#include "system/base/error.h"
#include "system/os/cancel.h"
#include "system/os/thread.h"

/** A message that waits for the listener's thread. */
typedef struct listener_message {
    kvi_list link;
    size_t len;
    int urgency;
    char data[]; /* the message, then the client's name with a NUL */
} listener_message;

struct kvi_listener {
    kv_transport transport;
    kv_host host;
    const kvi_mem *mem;
    kvi_mailbox mailbox;
    kvi_os_thread thread;
    atomic_bool stop;
    kvi_os_mutex lock; /* protects the send queue */
    kvi_list queue;
    size_t queue_bytes;
};

/* --- the listener's thread -------------------------------------------------------------------- */

static void send_queued_messages(kvi_listener *l)
{
    const kv_transport *t = &l->transport;
    kvi_list mine;

    kvi_list_init(&mine);
    kvi_os_mutex_lock(&l->lock);
    kvi_list_move(&mine, &l->queue);
    l->queue_bytes = 0;
    kvi_os_mutex_unlock(&l->lock);
    while (!kvi_list_empty(&mine)) {
        listener_message *m = KVI_LIST_FIRST(&mine, listener_message, link);
        const kv_slice bytes = {m->data, m->len};
        const char *client = m->data + m->len;

        kvi_list_remove(&m->link);
        if (t->send(t->self, client, &bytes, 1, m->urgency) == KV_EUNAVAILABLE)
            (void)kv_unreachable(&l->mailbox.base, client);
        kvi_mem_free(l->mem, m);
    }
    t->flush(t->self);
}

static void listener_main(void *user)
{
    kvi_listener *l = user;
    const kv_transport *t = &l->transport;

    while (!l->stop) {
        char *client;

        (void)t->step(t->self, (uint64_t)t->next(t->self)); /* -1 becomes the longest wait */
        while ((client = kvi_mailbox_take_resumable(&l->mailbox)) != NULL) {
            t->resume(t->self, client);
            kvi_mem_free(l->mem, client);
        }
        send_queued_messages(l);
    }
    send_queued_messages(l); /* sends the last answers of a closing node */
}

/* --- the owner thread ------------------------------------------------------------------------- */

kvi_mailbox *kvi_listener_mailbox(kvi_listener *l)
{
    return &l->mailbox;
}

void kvi_listener_take(kvi_listener *l, kvi_list *out)
{
    kvi_mailbox_take(&l->mailbox, out);
    if (kvi_mailbox_has_refused(&l->mailbox))
        l->transport.wake(l->transport.self);
}

int kvi_listener_send(kvi_listener *l, const char *client, kvi_slice message, int urgency)
{
    size_t name_bytes = strlen(client) + 1;
    size_t bytes = sizeof(listener_message) + message.len + name_bytes;
    listener_message *m = kvi_mem_alloc(l->mem, bytes);
    bool fits;

    if (!m)
        return KV_ENOMEM;
    m->len = message.len;
    m->urgency = urgency;
    kvi_list_init(&m->link);
    memcpy(m->data, message.data, message.len);
    memcpy(m->data + message.len, client, name_bytes);
    kvi_os_mutex_lock(&l->lock);
    fits = l->queue_bytes == 0 || l->queue_bytes + bytes <= l->host.memory;
    if (fits) {
        kvi_list_push_back(&l->queue, &m->link);
        l->queue_bytes += bytes;
    }
    kvi_os_mutex_unlock(&l->lock);
    if (!fits) {
        kvi_mem_free(l->mem, m);
        return KV_EBUSY;
    }
    l->transport.wake(l->transport.self);
    return KV_OK;
}

static void listener_free(kvi_listener *l)
{
    kvi_mailbox_deinit(&l->mailbox);
    kvi_os_mutex_deinit(&l->lock);
    kvi_mem_free(l->mem, l);
}

/** Starts the listener's transport, and checks that it has a node's credential. Clients trust no
 *  other credential, so the listener could not serve clients otherwise. */
static int listener_start(kvi_listener *l, const char *address)
{
    int err = l->transport.start(l->transport.self, &l->mailbox.base, &l->host, address);

    if (err)
        return err;
    if (l->mailbox.own_role != KV_ROLE_NODE)
        err = kvi_error_set(KV_EACCES, "the certificate has the role \"%s\", not that of a node",
                            kvi_role_name(l->mailbox.own_role));
    else
        err = kvi_os_thread_start(&l->thread, "kv-listener", listener_main, l);
    if (err)
        l->transport.stop(l->transport.self);
    return err;
}

int kvi_listener_open(const kvi_listener_config *config, kvi_listener **out)
{
    kvi_listener *l = kvi_mem_zalloc(config->mem, 1, sizeof *l);
    char detail[KVI_ERROR_DETAIL_MAX];
    int err, cancel;

    if (!l)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for kv_options.client_listen");
    l->transport = *config->transport;
    l->host = config->host;
    /* The advertised address belongs to the cluster's transport, not to this one. */
    l->host.advertise = NULL;
    l->mem = config->mem;
    kvi_list_init(&l->queue);
    kvi_os_mutex_init(&l->lock, KVI_RANK_NODE, NULL);
    kvi_mailbox_init(&l->mailbox, l->mem, l->transport.max_message, config->inbox_bytes, false,
                     config->wake, config->user);
    cancel = kvi_os_cancel_defer();
    err = listener_start(l, config->address);
    kvi_os_cancel_restore(cancel);
    if (!err) {
        *out = l;
        return KV_OK;
    }
    (void)snprintf(detail, sizeof detail, "%s", kvi_error_detail());
    listener_free(l);
    return kvi_error_set(err, "kv_options.client_listen: %s", detail);
}

void kvi_listener_close(kvi_listener *l)
{
    int cancel = kvi_os_cancel_defer();

    l->stop = true;
    l->transport.wake(l->transport.self);
    kvi_os_thread_join(&l->thread);
    l->transport.stop(l->transport.self);
    kvi_os_cancel_restore(cancel);
    listener_free(l);
}
