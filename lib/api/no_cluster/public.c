/*
 * The public calls of clusters and transports, in a build without them. This build exports the same
 * symbols as the full library, so a program links with either. A refused call reads no argument and
 * changes no output. Any thread.
 */
#include <kv.h>

#include "api/layout.h"
#include "system/base/error.h"
#include "system/os/fork.h"

static int refuse(const char *call)
{
    return kvi_error_set(KV_ENOTSUP, "cannot call %s(): " KVI_ERROR_NO_CLUSTER, call);
}

/* --- in place of the layout of a node --------------------------------------------------------- */

const kvi_api_layout *kvi_api_placed_layout(void)
{
    return NULL;
}

const kvi_api_layout *kvi_api_client_layout(void)
{
    return NULL;
}

int kvi_api_choose_node_layout(kvi_api_store *s, const kvi_api_settings *set)
{
    (void)s, (void)set;
    return refuse("kv_open");
}

/* The simulator refers to this function, but calls it only for a node. */
bool kvi_node_has_work(kvi_node *n, bool was_busy)
{
    (void)n, (void)was_busy;
    return false;
}

/* --- in place of api/placed/admin ------------------------------------------------------------- */

int kv_wait_cluster(kv *db, const kv_op *op)
{
    (void)db, (void)op;
    return refuse(__func__);
}

int kv_members(kv *db, kv_member *members, size_t *count)
{
    (void)db, (void)members, (void)count;
    return refuse(__func__);
}

int kv_cluster_health(kv *db, const kv_op *op, kv_health *health, kv_member *members, size_t *count)
{
    (void)db, (void)op, (void)health, (void)members, (void)count;
    return refuse(__func__);
}

int kv_explain(kv *db, const void *key, size_t key_len, const kv_op *op, kv_replica *replicas,
               size_t *count)
{
    (void)db, (void)key, (void)key_len, (void)op, (void)replicas, (void)count;
    return refuse(__func__);
}

int kv_repair(kv *db, const kv_op *op, kv_repair_report *report)
{
    (void)db, (void)op, (void)report;
    return refuse(__func__);
}

int kv_ring_plan(kv *db, kv_plan *plan, const kv_op *op)
{
    (void)db, (void)plan, (void)op;
    return refuse(__func__);
}

int kv_ring_redundancy(kv *db, const kv_ring_change *changes, size_t change_count, const kv_op *op,
                       kv_redundancy *spaces, size_t *count)
{
    (void)db, (void)changes, (void)change_count, (void)op, (void)spaces, (void)count;
    return refuse(__func__);
}

int kv_ring_commit(kv *db, const kv_plan *plan, const kv_op *op)
{
    (void)db, (void)plan, (void)op;
    return refuse(__func__);
}

int kv_ring_abort(kv *db, uint64_t plan, const kv_op *op)
{
    (void)db, (void)plan, (void)op;
    return refuse(__func__);
}

int kv_ring_progress(kv *db, const kv_op *op, kv_ring_status *status)
{
    (void)db, (void)op, (void)status;
    return refuse(__func__);
}

int kv_ring_lose(kv *db, uint64_t node, const kv_op *op)
{
    (void)db, (void)node, (void)op;
    return refuse(__func__);
}

int kv_leave(kv *db, const kv_op *op)
{
    (void)db, (void)op;
    return refuse(__func__);
}

int kv_node_stats(kv *db, uint64_t node, const kv_op *op, kv_statistics *stats)
{
    (void)db, (void)node, (void)op, (void)stats;
    return refuse(__func__);
}

int kv_node_repair(kv *db, uint64_t node, const kv_op *op, kv_repair_report *report)
{
    (void)db, (void)node, (void)op, (void)report;
    return refuse(__func__);
}

int kv_node_verify(kv *db, uint64_t node, const kv_op *op, kv_verify_report *report)
{
    (void)db, (void)node, (void)op, (void)report;
    return refuse(__func__);
}

int kv_node_compact(kv *db, uint64_t node, const kv_op *op, kv_compact_report *report)
{
    (void)db, (void)node, (void)op, (void)report;
    return refuse(__func__);
}

int kv_node_checkpoint(kv *db, uint64_t node, const char *name, const kv_op *op)
{
    (void)db, (void)node, (void)name, (void)op;
    return refuse(__func__);
}

/* --- in place of cluster/node/inbox.c --------------------------------------------------------- */

int kv_deliver(kv_inbox *inbox, const kv_peer *from, const void *message, size_t len)
{
    (void)inbox, (void)from, (void)message, (void)len;
    return refuse(__func__);
}

int kv_unreachable(kv_inbox *inbox, const char *address)
{
    (void)inbox, (void)address;
    return refuse(__func__);
}

int kv_connect_failed(kv_inbox *inbox, const char *address, int err, const char *why)
{
    (void)inbox, (void)address, (void)err, (void)why;
    return refuse(__func__);
}

int kv_report_credential(kv_inbox *inbox, int role, uint64_t ends)
{
    (void)inbox, (void)role, (void)ends;
    return refuse(__func__);
}

void kv_close_on_fork(int fd, int yes)
{
    kvi_os_fork_set_close(fd, yes != 0);
}

/* --- in place of the transports --------------------------------------------------------------- */

int kv_tcp_new(const kv_tcp_options *options, kv_tcp **out)
{
    (void)options, (void)out;
    return refuse(__func__);
}

int kv_tcp_transport(kv_tcp *tcp, kv_transport *out)
{
    (void)tcp, (void)out;
    return refuse(__func__);
}

int kv_tcp_stats(const kv_tcp *tcp, kv_tcp_statistics *stats)
{
    (void)tcp, (void)stats;
    return refuse(__func__);
}

void kv_tcp_free(kv_tcp *tcp)
{
    (void)tcp;
}

int kv_loop_new(const kv_allocator *allocator, kv_loop **out)
{
    (void)allocator, (void)out;
    return refuse(__func__);
}

int kv_loop_transport(kv_loop *loop, kv_transport *out)
{
    (void)loop, (void)out;
    return refuse(__func__);
}

void kv_loop_free(kv_loop *loop)
{
    (void)loop;
}
