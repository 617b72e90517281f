/*
 * The public functions that a transport calls: kv_deliver(), kv_unreachable(),
 * kv_connect_failed(), kv_report_credential() and kv_close_on_fork(). The transport may be the host
 * application's own, so the arguments are checked like those of any public function. They run on
 * the transport's thread.
 */
#include <string.h>

#include "cluster/node/inbox.h"
#include "system/base/error.h"
#include "system/base/struct_size.h"
#include "system/os/fork.h"

int kv_deliver(kv_inbox *inbox, const kv_peer *from, const void *message, size_t len)
{
    kv_peer own;

    from = KVI_CURRENT_STRUCT(from, &own);
    if (!inbox || !from || !message)
        return kvi_error_set(KV_EINVAL, "%s is NULL",
                             !inbox  ? "inbox"
                             : !from ? "from"
                                     : "message");
    if (from->size != sizeof *from)
        return kvi_struct_reject("kv_peer", from->size, sizeof *from);
    if (from->flags)
        return kvi_error_set(KV_EINVAL, "kv_peer.flags has 0x%x, which is not defined",
                             (unsigned)from->flags);
    if (!from->identity.data && from->identity.len > 0)
        return kvi_error_set(KV_EINVAL, "kv_peer.identity is NULL, but its length is %zu",
                             from->identity.len);
    if (from->role > KV_ROLE_READER)
        return kvi_error_set(KV_EINVAL, "kv_peer.role is %llu, which is not defined",
                             (unsigned long long)from->role);
    if (len == 0)
        return kvi_error_set(KV_EINVAL, "the message is empty");
    return inbox->deliver(inbox, from, message, len);
}

static int check_report(const kv_inbox *inbox, const char *address)
{
    size_t len;

    if (!inbox || !address)
        return kvi_error_set(KV_EINVAL, "%s is NULL", !inbox ? "inbox" : "address");
    len = strnlen(address, KVI_INBOX_ADDRESS_MAX + 1);
    if (len == 0 || len > KVI_INBOX_ADDRESS_MAX)
        return kvi_error_set(KV_EINVAL, "address is empty, or longer than the limit of %u bytes",
                             KVI_INBOX_ADDRESS_MAX);
    return KV_OK;
}

int kv_unreachable(kv_inbox *inbox, const char *address)
{
    int err = check_report(inbox, address);

    if (!err && inbox->note_unreachable)
        inbox->note_unreachable(inbox, address);
    return err;
}

int kv_connect_failed(kv_inbox *inbox, const char *address, int err, const char *why)
{
    if (check_report(inbox, address))
        return KV_EINVAL;
    if (!why)
        return kvi_error_set(KV_EINVAL, "why is NULL");
    if (err != KV_EACCES && err != KV_EINVAL && err != KV_EUNAVAILABLE)
        return kvi_error_set(KV_EINVAL, "err is %d, not KV_EACCES, KV_EINVAL or KV_EUNAVAILABLE",
                             err);
    if (inbox->connect_failed)
        inbox->connect_failed(inbox, address, err, why);
    return KV_OK;
}

int kv_report_credential(kv_inbox *inbox, int role, uint64_t ends)
{
    if (!inbox)
        return kvi_error_set(KV_EINVAL, "inbox is NULL");
    if (role < KV_ROLE_NODE || role > KV_ROLE_READER)
        return kvi_error_set(KV_EINVAL, "role is %d, which is not defined", role);
    if (inbox->credential)
        inbox->credential(inbox, (unsigned)role, ends);
    return KV_OK;
}

void kv_close_on_fork(int fd, int yes)
{
    kvi_os_fork_set_close(fd, yes != 0);
}
