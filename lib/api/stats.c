/*
 * kv_stats(): collects the statistics of the API, the engine, the node and the network. Any thread
 * may call it. A node also calls it when another node asks for its statistics.
 */
#include "api/check.h"
#include "api/latency.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

/** Fills in the counters of the API layer. */
static void add_own(kvi_api_store *s, kv_statistics *out)
{
    kvi_api_counters *c = &s->counters;

    out->gets_found = kvi_api_counted(c, KVI_API_GETS_FOUND);
    out->gets = out->gets_found + kvi_api_counted(c, KVI_API_GETS_MISSED);
    out->puts = kvi_api_counted(c, KVI_API_PUTS);
    out->deletes = kvi_api_counted(c, KVI_API_DELETES);
    out->batches = kvi_api_counted(c, KVI_API_BATCHES);
    out->user_bytes_written = kvi_api_counted(c, KVI_API_USER_BYTES);
    out->stalls = kvi_api_counted(c, KVI_API_STALLS);
    out->stall_ns = kvi_api_counted(c, KVI_API_STALL_NS);
    out->failed_unavailable = kvi_api_counted(c, KVI_API_UNAVAILABLE);
    out->failed_uncertain = kvi_api_counted(c, KVI_API_UNCERTAIN);
    out->failed_busy = kvi_api_counted(c, KVI_API_BUSY);
    out->failed_canceled = kvi_api_counted(c, KVI_API_CANCELED);
    out->failed_conflict = kvi_api_counted(c, KVI_API_CONFLICT);
    out->failed_storage = kvi_api_counted(c, KVI_API_STORAGE_FAILED);
    out->siblings_found = kvi_api_counted(c, KVI_API_SIBLINGS_FOUND);
    out->siblings_refused = kvi_api_counted(c, KVI_API_SIBLINGS_REFUSED);
    out->snapshots = atomic_load(&s->snapshots);
    out->iterators = atomic_load(&s->live[KVI_API_LIVE_ITERATORS]);
}

static void add_times(const kvi_api_store *s, kv_statistics *out)
{
    kvi_api_latency_sum(s, KVI_API_TIME_GET, &out->get_latency);
    kvi_api_latency_sum(s, KVI_API_TIME_PUT, &out->put_latency);
    kvi_api_latency_sum(s, KVI_API_TIME_DELETE, &out->delete_latency);
    kvi_api_latency_sum(s, KVI_API_TIME_BATCH, &out->batch_latency);
    kvi_api_latency_sum(s, KVI_API_TIME_PAGE, &out->page_latency);
}

/** Adds the statistics that the cluster node has published to *out. In a standalone store all are
 *  0. */
static void add_figures(const kvi_api_store *s, kv_statistics *out)
{
    const kvi_outcome_sums *clients = &s->figures.clients;

#define X(name) out->name += kvi_node_stat_read(&s->figures, KVI_NODE_STAT_##name);
    KVI_NODE_STATS_EACH(X)
#undef X
    kvi_histogram_add_to(&s->figures.forward_latency, &out->forward_latency);
    out->client_gets = atomic_load(&clients->gets);
    out->client_writes = atomic_load(&clients->writes);
    out->client_failures = atomic_load(&clients->failures);
    kvi_histogram_add_to(&clients->get_latency, &out->client_get_latency);
    kvi_histogram_add_to(&clients->write_latency, &out->client_write_latency);
}

static int fill(const kv *db, kv_statistics *stats)
{
    static const kv_statistics nothing = KV_STATISTICS_INIT;
    static const kv_tcp_statistics no_network = KV_TCP_STATISTICS_INIT;
    int err = kvi_api_check_struct("kv_statistics", stats->size, sizeof *stats, stats->flags, 0);

    if (err)
        return err;
    *stats = nothing; /* nothing below can fail */
    stats->tcp = no_network;
    if (db->store->tcp)
        (void)kv_tcp_stats(db->store->tcp, &stats->tcp);
    kvi_lsm_stats(db->store->lsm, stats);
    add_own(db->store, stats);
    add_times(db->store, stats);
    add_figures(db->store, stats);
    return KV_OK;
}

/** Fills the shorter struct of an older program. Uses a full-size copy on the heap, because the
 *  struct is too large for the stacks of some applications. */
static int fill_older(const kv *db, kv_statistics *given)
{
    const kvi_mem *mem = db->store->env.mem;
    kv_statistics *own = kvi_mem_alloc(mem, sizeof *own), *stats;
    int err;

    if (!own)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for statistics", sizeof *own);
    stats = kvi_struct_copy_in(given, own, sizeof *own);
    err = fill(db, stats);
    if (!err)
        kvi_struct_copy_out(given, stats);
    kvi_mem_free(mem, own);
    return err;
}

int kv_stats(kv *db, kv_statistics *stats)
{
    int err = kvi_api_check_handle(db);

    kvi_os_cancel_point();
    if (!err)
        err = kvi_api_check_not_null(stats, "stats");
    if (err)
        return err;
    return kvi_struct_is_current(stats, sizeof *stats) ? fill(db, stats) : fill_older(db, stats);
}

uint64_t kv_latency_percentile(const kv_latency *latency, double percent)
{
    return latency ? kvi_histogram_percentile(latency, percent) : 0;
}
