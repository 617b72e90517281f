/*
 * The node's inbox; see the header for the contract.
 */
#include "cluster/node/mailbox.h"

#include <string.h>

#include "system/base/check.h"
#include "system/base/error.h"

/** The memory that a waiting message takes in addition to its contents. */
#define MAIL_OVERHEAD (sizeof(kvi_mail) + KVI_MAILBOX_ADDRESS_MAX + 1)

#define HAS_MAIL    1u
#define HAS_LOST    2u
#define HAS_REFUSED 4u

static kvi_mail *mail_new(const kvi_mem *mem, const kv_peer *from, const void *message, size_t len)
{
    const char *address = from->address ? from->address : "";
    size_t address_len = strlen(address);
    kvi_mail *mail = kvi_mem_alloc(mem, sizeof *mail + len + address_len + 1);
    uint8_t *bytes;

    if (!mail)
        return NULL;
    bytes = (uint8_t *)(mail + 1);
    memcpy(bytes, message, len);
    mail->address = (char *)(bytes + len);
    memcpy(mail->address, address, address_len + 1);
    mail->bytes = kvi_slice_of(bytes, len);
    mail->proved = from->identity.len > 0;
    mail->role = (uint8_t)from->role;
    mail->failure = KV_OK;
    kvi_list_init(&mail->link);
    return mail;
}

/** Adds an address to a list, unless the list has it. Returns false if the list is full or memory
 *  is lacking. Requires `lock`. */
static bool note(const kvi_mailbox *m, char **list, uint32_t *count, uint32_t max,
                 const char *address)
{
    char *copy;

    for (uint32_t i = 0; i < *count; i++)
        if (strcmp(list[i], address) == 0)
            return true;
    copy = *count < max ? kvi_mem_dup(m->mem, address, strlen(address) + 1) : NULL;
    if (copy)
        list[(*count)++] = copy;
    return copy != NULL;
}

/** Updates m->contents, which the owner reads without the lock. Requires `lock`. */
static void note_contents(kvi_mailbox *m)
{
    m->contents = (kvi_list_empty(&m->mails) ? 0 : HAS_MAIL) | (m->lost_count > 0 ? HAS_LOST : 0) |
                  (m->refused_count > 0 ? HAS_REFUSED : 0);
}

/** Counts a refused message, and remembers its sender. address NULL: unknown. Requires `lock`. */
static void count_refused(kvi_mailbox *m, _Atomic uint64_t *counter, const char *address)
{
    size_t len = address ? strlen(address) : 0;

    atomic_fetch_add_explicit(counter, 1, memory_order_relaxed);
    if (len > 0)
        memcpy(m->last_refused_sender, address, len);
    m->last_refused_sender[len] = '\0';
}

/** Refuses a message with KV_EBUSY, because the mailbox is full. Drops it instead if the sender
 *  cannot be remembered, because the transport would never resume that sender. Requires `lock`. */
static int refuse(kvi_mailbox *m, const char *address)
{
    bool noted =
        address && note(m, m->refused, &m->refused_count, KVI_MAILBOX_REFUSED_MAX, address);

    note_contents(m);
    count_refused(m, noted ? &m->busy : &m->forgotten, address);
    return noted || !address ? KV_EBUSY : KV_OK;
}

/** Appends a message to the mailbox. Requires `lock`. */
static void add(kvi_mailbox *m, kvi_mail *mail)
{
    kvi_list_push_back(&m->mails, &mail->link);
    m->bytes += mail->bytes.len + MAIL_OVERHEAD;
    note_contents(m);
    m->wake(m->user);
}

static int put(kvi_mailbox *m, const kv_peer *from, const void *message, size_t len)
{
    kvi_mail *mail;

    if (m->bytes > 0 && m->bytes + len + MAIL_OVERHEAD > m->bytes_max)
        return refuse(m, from->address);
    mail = mail_new(m->mem, from, message, len);
    if (!mail)
        return refuse(m, from->address);
    add(m, mail);
    return KV_OK;
}

static int deliver(kv_inbox *inbox, const kv_peer *from, const void *message, size_t len)
{
    kvi_mailbox *m = KVI_CONTAINER_OF(inbox, kvi_mailbox, base);
    int err;

    if (len > m->message_max)
        return kvi_error_set(
            KV_EINVAL,
            "the message has %zu bytes, more than the limit of %zu (kv_transport.max_message)", len,
            m->message_max);
    if (from->address && strlen(from->address) > KVI_MAILBOX_ADDRESS_MAX)
        return kvi_error_set(KV_EINVAL, "kv_peer.address is longer than the limit of %u bytes",
                             KVI_MAILBOX_ADDRESS_MAX);
    kvi_os_mutex_lock(&m->lock);
    if (from->identity.len == 0 && !m->trusted) {
        count_refused(m, &m->unbelieved, from->address);
        err = KV_EACCES;
    } else {
        err = put(m, from, message, len);
    }
    kvi_os_mutex_unlock(&m->lock);
    if (err == KV_EACCES)
        return kvi_error_set(err,
                             "the peer is not authenticated, and KV_TRUSTED_NETWORK is not set");
    return err;
}

static void note_unreachable(kv_inbox *inbox, const char *address)
{
    kvi_mailbox *m = KVI_CONTAINER_OF(inbox, kvi_mailbox, base);

    kvi_os_mutex_lock(&m->lock);
    (void)note(m, m->lost, &m->lost_count, KVI_MAILBOX_UNREACHABLE_MAX, address);
    note_contents(m);
    kvi_os_mutex_unlock(&m->lock);
    m->wake(m->user);
}

static void connect_failed(kv_inbox *inbox, const char *address, int err, const char *why)
{
    kvi_mailbox *m = KVI_CONTAINER_OF(inbox, kvi_mailbox, base);
    const kv_peer from = {.address = address};
    char text[KVI_ERROR_DETAIL_MAX];
    size_t len = strnlen(why, sizeof text - 1);
    kvi_mail *mail = NULL;

    memcpy(text, why, len);
    text[len++] = '\0';
    kvi_os_mutex_lock(&m->lock);
    if (m->bytes == 0 || m->bytes + len + MAIL_OVERHEAD <= m->bytes_max)
        mail = mail_new(m->mem, &from, text, len);
    if (mail) {
        mail->failure = err;
        add(m, mail);
    }
    kvi_os_mutex_unlock(&m->lock);
}

static void credential(kv_inbox *inbox, unsigned role, uint64_t ends)
{
    kvi_mailbox *m = KVI_CONTAINER_OF(inbox, kvi_mailbox, base);

    m->own_role = role;
    m->certificate_ends = ends;
}

void kvi_mailbox_init(kvi_mailbox *m, const kvi_mem *mem, size_t message_max, size_t bytes_max,
                      bool trusted, void (*wake)(void *), void *user)
{
    *m = (kvi_mailbox){.base = {deliver, note_unreachable, connect_failed, credential},
                       .mem = mem,
                       .message_max = message_max,
                       .bytes_max = bytes_max,
                       .trusted = trusted,
                       .wake = wake,
                       .user = user};
    kvi_list_init(&m->mails);
    kvi_os_mutex_init(&m->lock, KVI_RANK_NODE, NULL);
}

void kvi_mailbox_deinit(kvi_mailbox *m)
{
    while (!kvi_list_empty(&m->mails)) {
        kvi_mail *mail = KVI_LIST_FIRST(&m->mails, kvi_mail, link);

        kvi_list_remove(&mail->link);
        kvi_mail_free(mail, m->mem);
    }
    while (m->refused_count > 0)
        kvi_mem_free(m->mem, m->refused[--m->refused_count]);
    while (m->lost_count > 0)
        kvi_mem_free(m->mem, m->lost[--m->lost_count]);
    kvi_os_mutex_deinit(&m->lock);
}

void kvi_mailbox_take(kvi_mailbox *m, kvi_list *out)
{
    if (!(m->contents & HAS_MAIL))
        return;
    kvi_os_mutex_lock(&m->lock);
    kvi_list_move(out, &m->mails);
    m->bytes = 0;
    note_contents(m);
    kvi_os_mutex_unlock(&m->lock);
}

bool kvi_mailbox_empty(kvi_mailbox *m)
{
    return !(m->contents & (HAS_MAIL | HAS_LOST));
}

bool kvi_mailbox_has_refused(kvi_mailbox *m)
{
    return (m->contents & HAS_REFUSED) != 0;
}

char *kvi_mailbox_take_resumable(kvi_mailbox *m)
{
    char *address = NULL;

    if (!kvi_mailbox_has_refused(m))
        return NULL;
    kvi_os_mutex_lock(&m->lock);
    if (m->refused_count > 0 && m->bytes == 0)
        address = m->refused[--m->refused_count];
    note_contents(m);
    kvi_os_mutex_unlock(&m->lock);
    return address;
}

char *kvi_mailbox_take_unreachable(kvi_mailbox *m)
{
    char *address = NULL;

    if (!(m->contents & HAS_LOST))
        return NULL;
    kvi_os_mutex_lock(&m->lock);
    if (m->lost_count > 0)
        address = m->lost[--m->lost_count];
    note_contents(m);
    kvi_os_mutex_unlock(&m->lock);
    return address;
}

void kvi_mailbox_copy_last_refused(kvi_mailbox *m, char out[KVI_MAILBOX_ADDRESS_MAX + 1])
{
    kvi_os_mutex_lock(&m->lock);
    memcpy(out, m->last_refused_sender, sizeof m->last_refused_sender);
    kvi_os_mutex_unlock(&m->lock);
}

void kvi_mail_free(kvi_mail *mail, const kvi_mem *mem)
{
    kvi_mem_free(mem, mail);
}
