/*
 * The node's kv_inbox: received messages that wait for the owner thread.
 *
 * 1. kv_deliver() copies the message, on any thread, and wakes the owner. The size of the waiting
 *    messages is limited, but an empty mailbox accepts any message. Above the limit kv_deliver()
 *    returns KV_EBUSY. The mailbox remembers the peer's address, and the transport resumes the peer
 *    when the mailbox is empty. If the address cannot be remembered, the message is accepted and
 *    dropped, because KV_EBUSY without a resume would silence the peer forever.
 * 2. Addresses that were reported by kv_unreachable() also wait here. If the list is full, further
 *    ones are dropped: gossip detects these failures a little later.
 * 3. Each message keeps the sender's address, role and authentication, as the transport gave them.
 * 4. A report of kv_connect_failed() waits among the messages. It is dropped if the mailbox is
 *    full, because the next attempt to connect repeats it.
 */
#ifndef KVI_NODE_MAILBOX_H
#define KVI_NODE_MAILBOX_H

#include <stdatomic.h>

#include "cluster/node/inbox.h"
#include "system/base/list.h"
#include "system/base/mem.h"
#include "system/base/slice.h"
#include "system/os/lock.h"

/* Most peers that are remembered after a KV_EBUSY, to be resumed later. */
#define KVI_MAILBOX_REFUSED_MAX     64u
#define KVI_MAILBOX_UNREACHABLE_MAX 64u /* addresses that were reported as unreachable */
#define KVI_MAILBOX_ADDRESS_MAX     KVI_INBOX_ADDRESS_MAX

/** A received message. Freed by kvi_mail_free(). */
typedef struct kvi_mail {
    kvi_list link;
    bool proved;  /* the transport has authenticated the peer */
    uint8_t role; /* kv_peer.role */
    /* If not 0, this entry is not a message, but a report of kv_connect_failed() with this error.
     * `bytes` then holds the text of the report, with a NUL. */
    int failure;
    char *address; /* "": unknown */
    kvi_slice bytes;
} kvi_mail;

typedef struct kvi_mailbox {
    kv_inbox base;
    const kvi_mem *mem; /* borrowed */
    size_t message_max, bytes_max;
    bool trusted; /* messages of peers that are not authenticated are accepted */
    void (*wake)(void *user);
    void *user;
    kvi_os_mutex lock;
    /* Has one bit each for `mails`, `refused` and `lost`, which is set if that container is not
     * empty. The field is written under the lock, before the owner is woken. The owner reads it
     * without the lock. */
    atomic_uint contents;
    kvi_list mails;
    size_t bytes;
    uint32_t refused_count;
    char *refused[KVI_MAILBOX_REFUSED_MAX];
    uint32_t lost_count;
    char *lost[KVI_MAILBOX_UNREACHABLE_MAX];
    /* The sender of the last message that was counted as refused or lost; "": unknown. */
    char last_refused_sender[KVI_MAILBOX_ADDRESS_MAX + 1];
    _Atomic uint64_t unbelieved; /* messages refused because the peer was not authenticated */
    _Atomic uint64_t busy;       /* messages refused with KV_EBUSY, and delivered again later */
    _Atomic uint64_t forgotten;  /* messages dropped because the list `refused` was full */
    /* The role and the certificate's expiry that kv_report_credential() last reported. */
    atomic_uint own_role;
    _Atomic uint64_t certificate_ends;
} kvi_mailbox;

void kvi_mailbox_init(kvi_mailbox *m, const kvi_mem *mem, size_t message_max, size_t bytes_max,
                      bool trusted, void (*wake)(void *), void *user);
/** Frees the memory of m. No thread may deliver messages any more. */
void kvi_mailbox_deinit(kvi_mailbox *m);

/** Moves all messages to out, in order of arrival. */
void kvi_mailbox_take(kvi_mailbox *m, kvi_list *out);
bool kvi_mailbox_empty(kvi_mailbox *m);
/** Returns true if a peer whose message was refused with KV_EBUSY waits to be resumed. */
bool kvi_mailbox_has_refused(kvi_mailbox *m);
/** Removes and returns the address of a peer whose message the mailbox has refused, and from which
 *  the transport may now deliver again. The caller frees the address. NULL: there is none. */
char *kvi_mailbox_take_resumable(kvi_mailbox *m);
/** Returns an address that was reported as unreachable, and forgets it. The caller frees the
 *  address. NULL: there is none. */
char *kvi_mailbox_take_unreachable(kvi_mailbox *m);
/** Copies to out the address of the peer whose message was refused last, or "" if that is
 *  unknown. */
void kvi_mailbox_copy_last_refused(kvi_mailbox *m, char out[KVI_MAILBOX_ADDRESS_MAX + 1]);
/** Reads one of the mailbox's counters. Any thread may call it. */
static inline uint64_t kvi_mailbox_read_counter(const _Atomic uint64_t *counter)
{
    return atomic_load_explicit(counter, memory_order_relaxed);
}

void kvi_mail_free(kvi_mail *mail, const kvi_mem *mem);

#endif
