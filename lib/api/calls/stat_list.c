/*
 * kv_stat_at(): the figures of kv_statistics as a list, each with a name, a kind and a unit.
 *
 * 1. The table has every field once, in the order of the struct. The struct grows only at its end,
 *    so a figure has the same index in all versions.
 * 2. A figure consists of uint64_t numbers only.
 *
 * Pure: any thread.
 */
#include "api/check.h"
#include "system/base/error.h"

typedef struct row {
    const char *name, *unit, *help;
    uint16_t offset; /* position in kv_statistics */
    uint8_t kind;
    uint8_t figures; /* number of values: 1, or KV_LEVELS for one per level */
} row;

/* clang-format off */
#define AT(field)                    offsetof(kv_statistics, field)
#define COUNTER(field, unit, help)   {#field, unit, help, AT(field), KV_STAT_COUNTER, 1}
#define GAUGE(field, unit, help)     {#field, unit, help, AT(field), KV_STAT_GAUGE, 1}
#define LEVELS(field, unit, help)    {#field, unit, help, AT(field), KV_STAT_GAUGE, KV_LEVELS}
#define HISTOGRAM(field, help)       {#field, "ns", help, AT(field), KV_STAT_HISTOGRAM, 1}
#define TCP(kind, field, unit, help) {"tcp_" #field, unit, help, AT(tcp.field), KV_STAT_##kind, 1}
/* clang-format on */

static const row ROWS[] = {
    COUNTER(gets, "", "Successful gets, including those that found no value"),
    COUNTER(gets_found, "", "Gets that found a value"),
    COUNTER(puts, "", "Successful puts, including those in batches"),
    COUNTER(deletes, "", "Successful deletes, including those in batches"),
    COUNTER(batches, "", "Committed batches"),
    COUNTER(user_bytes_written, "bytes", "Size of the keys and values that were written"),
    COUNTER(failed_unavailable, "", "Requests that failed with KV_EUNAVAILABLE"),
    COUNTER(failed_uncertain, "", "Writes that ended with KV_EUNCERTAIN"),
    COUNTER(failed_timeouts, "", "Requests that timed out"),
    COUNTER(failed_busy, "", "Requests that failed with KV_EBUSY"),
    COUNTER(failed_canceled, "", "Canceled requests"),
    COUNTER(failed_conflict, "", "Writes that failed with KV_ECONFLICT"),
    COUNTER(failed_storage, "", "Requests that failed because of the disk or the memory"),
    COUNTER(siblings_found, "", "Gets that returned siblings"),
    COUNTER(siblings_refused, "", "Writes refused because of siblings"),
    HISTOGRAM(get_latency, "Latency of gets"),
    HISTOGRAM(put_latency, "Latency of puts"),
    HISTOGRAM(delete_latency, "Latency of deletes"),
    HISTOGRAM(batch_latency, "Latency of batches"),
    HISTOGRAM(page_latency, "Latency of the page fetches of iterators"),
    HISTOGRAM(sync_latency, "Latency of the syncs of the log"),
    COUNTER(cache_hits, "", "Blocks found in the cache"),
    COUNTER(cache_misses, "", "Blocks not found in the cache"),
    COUNTER(bloom_checked, "", "Bloom filters checked by gets"),
    COUNTER(bloom_skipped, "", "Bloom filters that saved a read"),
    COUNTER(bloom_false, "", "False positives of Bloom filters"),
    COUNTER(log_bytes, "bytes", "Data written to the log"),
    COUNTER(log_syncs, "", "Syncs of the log"),
    COUNTER(log_synced_writes, "", "Writes that the syncs of the log have served"),
    COUNTER(flushes, "", "Flushes of memtables"),
    COUNTER(flush_bytes, "bytes", "Data written by flushes"),
    COUNTER(compactions, "", "Compactions of tables"),
    COUNTER(compaction_read_bytes, "bytes", "Data read by compactions"),
    COUNTER(compaction_write_bytes, "bytes", "Data written by compactions"),
    COUNTER(trivial_moves, "", "Compactions that only moved tables"),
    COUNTER(stalls, "", "Write stalls"),
    COUNTER(stall_ns, "ns", "Total duration of write stalls"),
    COUNTER(stalls_memtable, "", "Write stalls because flushes had fallen behind"),
    COUNTER(stalls_level0, "", "Write stalls because compactions had fallen behind"),
    COUNTER(stalls_log, "", "Write stalls because no log segment was ready"),
    COUNTER(stalls_ranges, "", "Write stalls because of too many deleted ranges"),
    COUNTER(stalls_disk, "", "Write stalls because the disk was full"),
    COUNTER(slowed, "", "Throttled writes"),
    COUNTER(slowed_memtable_ns, "ns", "Throttling delay because of flushes"),
    COUNTER(slowed_level0_ns, "ns", "Throttling delay because of compactions"),
    COUNTER(rate_wait_ns, "ns", "Delay of background work by the rate limit"),
    GAUGE(memory_limit, "bytes", "Memory budget"),
    GAUGE(memory_used, "bytes", "Memory in use"),
    GAUGE(memory_memtables, "bytes", "Memory of memtables"),
    GAUGE(memory_cache, "bytes", "Memory of the block cache"),
    GAUGE(memory_tables, "bytes", "Memory of open tables"),
    GAUGE(memory_other, "bytes", "Memory for other purposes"),
    LEVELS(table_files, "", "Tables of a level"),
    LEVELS(table_bytes, "bytes", "Size of the tables of a level"),
    GAUGE(disk_bytes, "bytes", "Size of tables, logs and manifest"),
    GAUGE(disk_left, "bytes", "Disk space left for the store"),
    GAUGE(disk_reserve, "bytes", "Disk space reserved for compactions and deletes"),
    GAUGE(snapshots, "", "Open snapshots"),
    GAUGE(iterators, "", "Open iterators"),
    GAUGE(deleted_ranges, "", "Deleted ranges whose space is not freed yet"),
    GAUGE(last_sequence, "", "Sequence number of the newest write"),
    COUNTER(damaged_tables, "", "Damaged tables found"),
    COUNTER(damaged_mended, "", "Damaged tables whose data is complete again"),
    GAUGE(damaged_places, "", "Key ranges with unreadable keys"),
    GAUGE(damaged_files, "", "Damaged files kept for inspection"),
    GAUGE(damaged_bytes, "bytes", "Size of the damaged files that are kept"),
    COUNTER(forwards, "", "Writes whose dot came from another node"),
    COUNTER(forwards_served, "", "Writes of other nodes that asked this one first"),
    COUNTER(forwards_repeated, "", "Always 0"),
    COUNTER(forwards_refused, "", "Always 0"),
    COUNTER(hedged_reads, "", "Additional replicas asked because one was slow"),
    COUNTER(read_repairs, "", "Reads that updated stale replicas"),
    COUNTER(stamps_refused, "", "Writes that met a timestamp far in the future"),
    COUNTER(replicas_refused, "", "Requests of other nodes refused because of overload"),
    COUNTER(hints_kept, "", "Hints stored for unreachable nodes"),
    COUNTER(hints_sent, "", "Hints sent, including repetitions"),
    COUNTER(hints_delivered, "", "Hints delivered to their node"),
    COUNTER(hints_refused, "", "Hints refused because too many were stored"),
    COUNTER(hints_dropped, "", "Hints discarded"),
    GAUGE(hints, "", "Hints that wait for their node"),
    GAUGE(hint_bytes, "bytes", "Size of the objects of waiting hints"),
    COUNTER(syncs, "", "Completed comparisons with other replicas"),
    COUNTER(syncs_failed, "", "Aborted comparisons with other replicas"),
    COUNTER(sync_received, "", "Keys that comparisons updated on this node"),
    COUNTER(sync_sent, "", "Keys that comparisons updated on other nodes"),
    GAUGE(trees_unknown, "", "Partitions whose Merkle tree is being built"),
    COUNTER(trees_wrong, "", "Merkle trees that did not match the data"),
    GAUGE(tombstones, "", "Estimated tombstones that this node collects"),
    GAUGE(tombstones_held_by, "id", "Member that blocks the removal of tombstones"),
    COUNTER(tombstones_removed, "", "Tombstones removed"),
    COUNTER(keys_folded, "", "Keys whose version vector was shortened"),
    COUNTER(messages_sent, "", "Messages passed to the transport"),
    COUNTER(bytes_sent, "bytes", "Size of the messages passed to the transport"),
    COUNTER(messages_received, "", "Messages received from the transport"),
    COUNTER(bytes_received, "bytes", "Size of the messages from the transport"),
    COUNTER(sends_busy, "", "Messages dropped because a send queue was full"),
    COUNTER(sends_unreachable, "", "Messages dropped because a peer was unreachable"),
    COUNTER(sends_failed, "", "Messages dropped because the transport failed"),
    COUNTER(sends_dropped, "", "Messages dropped before they reached the transport"),
    COUNTER(received_busy, "", "Received messages delayed because the node was busy"),
    COUNTER(received_lost, "", "Received messages lost because the node was busy"),
    COUNTER(received_unbelieved, "", "Messages from peers that were not authenticated"),
    COUNTER(received_malformed, "", "Malformed messages"),
    COUNTER(received_foreign, "", "Messages from another cluster"),
    COUNTER(received_strangers, "", "Messages that their sender may not send"),
    COUNTER(received_misdirected, "", "Messages for another session or node"),
    COUNTER(joins_refused, "", "Join requests refused"),
    COUNTER(suspicions, "", "Times that a member was suspected"),
    COUNTER(deaths, "", "Times that a member was considered dead"),
    COUNTER(returns, "", "Times that a suspected or dead member responded again"),
    COUNTER(accusations, "", "Times that this node refuted a suspicion"),
    GAUGE(members, "", "Members of the cluster"),
    GAUGE(members_alive, "", "Members that are alive"),
    GAUGE(ring_epoch, "", "Epoch of the ring"),
    TCP(COUNTER, messages_sent, "", "Messages passed to TCP"),
    TCP(COUNTER, bytes_sent, "bytes", "Data sent over TCP"),
    TCP(COUNTER, messages_received, "", "Messages received over TCP"),
    TCP(COUNTER, bytes_received, "bytes", "Data received over TCP"),
    TCP(COUNTER, writes, "", "System calls that sent data"),
    TCP(COUNTER, reads, "", "System calls that received data"),
    TCP(COUNTER, connected, "", "Outgoing connections established"),
    TCP(COUNTER, accepted, "", "Incoming connections established"),
    TCP(COUNTER, refused_busy, "", "Messages dropped because a queue was full"),
    TCP(COUNTER, refused_unreachable, "", "Messages dropped for unreachable peers"),
    TCP(COUNTER, lost, "", "Queued messages lost with their connection"),
    TCP(COUNTER, failed_connect, "", "Connections refused, unreachable or timed out"),
    TCP(COUNTER, failed_resolve, "", "Host names without an address"),
    TCP(COUNTER, failed_handshake, "", "Handshakes that failed"),
    TCP(COUNTER, failed_frame, "", "Invalid frames"),
    TCP(COUNTER, failed_slow, "", "Connections closed because the peer was slow"),
    TCP(COUNTER, failed_reset, "", "Connections closed by the peer or the network"),
    TCP(COUNTER, refused_connections, "", "Connections over the limit"),
    TCP(COUNTER, held_back, "", "Times that reading paused"),
    TCP(GAUGE, connections, "", "Open connections"),
    TCP(GAUGE, waiting_bytes, "bytes", "Data queued for sending"),
    GAUGE(clock_ahead_ms, "ms", "How far the clock is ahead of the others"),
    GAUGE(clock_behind_ms, "ms", "How far the clock is behind the others"),
    COUNTER(forwards_moved, "", "Writes that continued without a late replica"),
    COUNTER(received_denied, "", "Messages that the role of their sender does not allow"),
    COUNTER(reads_served, "", "Reads of a key for clients and other nodes"),
    COUNTER(proposals_served, "", "Versions of strong keyspaces that others proposed"),
    HISTOGRAM(forward_latency, "Time to store the writes of other nodes"),
    GAUGE(old_secret_bytes, "bytes", "Size of the tables from before the last change of the key"),
    GAUGE(encrypted, "", "Whether the store encrypts the files that it writes: 1 or 0"),
    GAUGE(waits_for, "", "Why the store does not run requests yet: KV_WAITS_FOR_...; 0: it does"),
    GAUGE(table_format, "", "Format of new tables; releases before 0.5.0 read only format 1"),
    GAUGE(last_commit, "", "Number of the last commit in the copy of a serializable cluster"),
    GAUGE(commits_behind, "", "Known commits that the copy lacks"),
    COUNTER(copied_bytes, "bytes", "Data fetched to replace or repair the copy"),
    COUNTER(client_gets, "", "Successful gets that clients have reported to this member"),
    COUNTER(client_writes, "", "Successful puts and deletes that clients have reported"),
    COUNTER(client_failures, "", "Failed requests that clients have reported"),
    HISTOGRAM(client_get_latency, "Latency of the gets that clients have reported"),
    HISTOGRAM(client_write_latency, "Latency of the writes that clients have reported"),
};

static_assert(AT(client_write_latency) + sizeof(kv_latency) == sizeof(kv_statistics),
              "a new field of kv_statistics needs a row, and its name here");

/** Fills *stat, except its value and latency, and sets *offset to the position of the figure in
 *  kv_statistics. Returns false if there is no figure with this index. */
static bool describe(size_t index, kv_stat *stat, size_t *offset)
{
    for (const row *r = ROWS; r < ROWS + sizeof ROWS / sizeof *ROWS; r++) {
        if (index >= r->figures) {
            index -= r->figures;
            continue;
        }
        *stat = (kv_stat){.size = sizeof *stat,
                          .name = r->name,
                          .unit = r->unit,
                          .help = r->help,
                          .level = r->figures > 1 ? (int32_t)index : -1,
                          .kind = r->kind};
        *offset = r->offset + index * sizeof(uint64_t);
        return true;
    }
    return false;
}

int kv_stat_at(const kv_statistics *stats, size_t index, kv_stat *given)
{
    kv_stat own, *stat = KVI_CURRENT_STRUCT(given, &own), found;
    int err = kvi_api_check_not_null(stats, "stats");
    size_t offset;

    if (!err)
        err = kvi_api_check_not_null(stat, "stat");
    if (!err)
        err = kvi_api_check_struct("kv_stat", stat->size, sizeof *stat, stat->flags, 0);
    if (!err && !kvi_struct_size_valid(stats->size, sizeof *stats))
        err = kvi_struct_reject("kv_statistics", stats->size, sizeof *stats);
    if (err)
        return err;
    if (!describe(index, &found, &offset) ||
        offset + (found.kind == KV_STAT_HISTOGRAM ? sizeof(kv_latency) : sizeof(uint64_t)) >
            stats->size)
        return KV_ENOTFOUND;
    if (found.kind == KV_STAT_HISTOGRAM) {
        found.latency = (const kv_latency *)(const void *)((const char *)stats + offset);
        found.value = found.latency->count;
    } else {
        memcpy(&found.value, (const char *)stats + offset, sizeof found.value);
    }
    kvi_struct_copy_out(given, &found);
    return KV_OK;
}
