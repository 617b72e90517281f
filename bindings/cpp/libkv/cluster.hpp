/*
 * The state of a cluster, changes of its ring, and calls on other nodes. A struct here has the
 * fields of its base in kv.h, with std::string in place of each array of characters. Each op may
 * set a timeout.
 */
#ifndef KV_CLUSTER_HPP
#define KV_CLUSTER_HPP

#include "options.hpp"

namespace libkv
{

struct member : kv_member {
    explicit member(const kv_member &m)
        : kv_member(m), zone(m.zone), address(m.address), version(m.version)
    {
    }
    std::string zone, address, version;
};

struct replica : kv_replica {
    explicit replica(const kv_replica &r) : kv_replica(r), address(r.address) {}
    std::string address;
};

struct cluster_health : kv_health {
    cluster_health(const kv_health &h, const std::vector<kv_member> &all)
        : kv_health(h), why(h.why), members(all.begin(), all.end())
    {
    }
    std::string why;
    std::vector<member> members; /* with their own reports */
};

struct ring_status : kv_ring_status {
    explicit ring_status(const kv_ring_status &s) : kv_ring_status(s), why(s.why) {}
    std::string why;
};

struct space_redundancy : kv_redundancy {
    explicit space_redundancy(const kv_redundancy &r) : kv_redundancy(r), name(r.name) {}
    std::string name;
};

/** One change of a member or of a keyspace. */
struct ring_change {
    uint8_t what = 0; /* KV_RING_… */
    uint64_t node = 0, newcomer = 0;
    uint16_t weight = 0;
    std::string zone{};
    std::string space{};
    kv_policy policy = default_policy;

    static ring_change set_weight(uint64_t id, uint16_t to) { return {KV_RING_WEIGHT, id, 0, to}; }
    static ring_change set_zone(uint64_t id, std::string_view to)
    {
        return {KV_RING_ZONE, id, 0, 0, std::string(to)};
    }
    static ring_change remove(uint64_t id) { return {KV_RING_REMOVE, id}; }
    static ring_change replace(uint64_t id, uint64_t by) { return {KV_RING_REPLACE, id, by}; }
    /** Takes the whole new policy: begin with keyspace::policy(). "" is the default keyspace. */
    static ring_change set_policy(std::string_view name, const kv_policy &to)
    {
        return {KV_RING_POLICY, 0, 0, 0, {}, std::string(name), to};
    }
    /** Is only for cluster::redundancy(). */
    static ring_change lose(uint64_t id) { return {KV_RING_LOSE, id}; }
};

/** A kv_plan that owns its arrays. */
struct ring_plan {
    std::vector<ring_change> changes{};
    std::vector<kv_ring_move> moves{};
    uint64_t id = 0, epoch = 0, partitions = 0, bytes = 0, seconds = 0;
    uint64_t full_node = 0, missing_bytes = 0;
};

/** A member on which this store makes calls. A failed call with a report throws report_error. */
class remote_node
{
public:
    remote_node(detail::store_handle db, uint64_t id) : db_(std::move(db)), id_(id) {}

    [[nodiscard]] kv_statistics stats(const kv_op &op = default_op) const
    {
        kv_statistics all = KV_STATISTICS_INIT;

        check(kv_node_stats(use(), id_, detail::sized_op(op), &all));
        return all;
    }
    kv_repair_report repair(const kv_op &op = default_op)
    {
        kv_repair_report report = KV_REPAIR_REPORT_INIT;

        return detail::checked_report(kv_node_repair(use(), id_, detail::sized_op(op), &report),
                                      report);
    }
    kv_verify_report verify(const kv_op &op = default_op)
    {
        kv_verify_report report = KV_VERIFY_REPORT_INIT;

        return detail::checked_report(kv_node_verify(use(), id_, detail::sized_op(op), &report),
                                      report);
    }
    kv_compact_report compact(const kv_op &op = default_op)
    {
        kv_compact_report report = KV_COMPACT_REPORT_INIT;

        return detail::checked_report(kv_node_compact(use(), id_, detail::sized_op(op), &report),
                                      report);
    }
    /** Makes a backup in the directory `name` of the member's checkpoint_dir. */
    void checkpoint(const text_arg &name, const kv_op &op = default_op)
    {
        check(kv_node_checkpoint(use(), id_, name.c_str("the name"), detail::sized_op(op)));
    }

private:
    [[nodiscard]] kv *use() const { return detail::require(db_.get(), "node"); }

    detail::store_handle db_;
    uint64_t id_;
};

/** The cluster of a node or a client. In an ordered store each call throws KV_ENOTSUP. */
class cluster
{
public:
    explicit cluster(detail::store_handle db) : db_(std::move(db)) {}

    /** Waits until the store knows its cluster. */
    void wait(const kv_op &op = default_op) const
    {
        check(kv_wait_cluster(use(), detail::sized_op(op)));
    }

    [[nodiscard]] std::vector<member> members() const
    {
        const std::vector<kv_member> all = detail::list<kv_member>(
            KV_MEMBER_INIT, [&](kv_member *m, size_t *n) { return kv_members(use(), m, n); });

        return std::vector<member>(all.begin(), all.end());
    }

    [[nodiscard]] cluster_health health(const kv_op &op = default_op) const
    {
        kv_health h = KV_HEALTH_INIT;
        const std::vector<kv_member> all =
            detail::list<kv_member>(KV_MEMBER_INIT, [&](kv_member *m, size_t *n) {
                return kv_cluster_health(use(), detail::sized_op(op), &h, m, n);
            });

        return {h, all};
    }

    /** Repairs the replicas of this node's keys. A failure throws report_error. */
    kv_repair_report repair(const kv_op &op = default_op)
    {
        kv_repair_report report = KV_REPAIR_REPORT_INIT;

        return detail::checked_report(kv_repair(use(), detail::sized_op(op), &report), report);
    }

    /** Takes a member::node. */
    [[nodiscard]] remote_node node(uint64_t id) const { return {db_, id}; }

    /** Returns the effect of changes, without making them. */
    [[nodiscard]] ring_plan plan(std::vector<ring_change> changes,
                                 const kv_op &op = default_op) const
    {
        const std::vector<kv_ring_change> structs = structs_of(changes);
        kv_plan p = KV_PLAN_INIT;
        std::vector<kv_ring_move> moves =
            detail::list<kv_ring_move>(KV_RING_MOVE_INIT, [&](kv_ring_move *m, size_t *n) {
                p.changes = structs.data();
                p.change_count = structs.size();
                p.moves = m;
                p.move_count = *n;
                const int code = kv_ring_plan(use(), &p, detail::sized_op(op));

                *n = p.move_count;
                return code;
            });

        return {std::move(changes), std::move(moves), p.id,      p.epoch,
                p.partitions,       p.bytes,          p.seconds, p.full_node,
                p.missing_bytes};
    }

    /** Returns the replicas that each keyspace would have after changes, without making them. */
    [[nodiscard]] std::vector<space_redundancy> redundancy(
        const std::vector<ring_change> &changes = {}, const kv_op &op = default_op) const
    {
        const std::vector<kv_ring_change> structs = structs_of(changes);
        const std::vector<kv_redundancy> all =
            detail::list<kv_redundancy>(KV_REDUNDANCY_INIT, [&](kv_redundancy *r, size_t *n) {
                return kv_ring_redundancy(use(), structs.data(), structs.size(),
                                          detail::sized_op(op), r, n);
            });

        return std::vector<space_redundancy>(all.begin(), all.end());
    }

    /** Starts to carry out a plan. */
    void commit(const ring_plan &planned, const kv_op &op = default_op)
    {
        const std::vector<kv_ring_change> structs = structs_of(planned.changes);
        kv_plan p = KV_PLAN_INIT;

        p.changes = structs.data();
        p.change_count = structs.size();
        p.id = planned.id;
        p.epoch = planned.epoch;
        p.partitions = planned.partitions;
        p.bytes = planned.bytes;
        p.seconds = planned.seconds;
        check(kv_ring_commit(use(), &p, detail::sized_op(op)));
    }

    /** Takes a ring_plan::id or a ring_status::plan. */
    void abort(uint64_t plan_id, const kv_op &op = default_op)
    {
        check(kv_ring_abort(use(), plan_id, detail::sized_op(op)));
    }

    [[nodiscard]] ring_status progress(const kv_op &op = default_op) const
    {
        kv_ring_status status = KV_RING_STATUS_INIT;

        check(kv_ring_progress(use(), detail::sized_op(op), &status));
        return ring_status(status);
    }

    /** Declares that a member is gone for good, with all its data. */
    void lose(uint64_t id, const kv_op &op = default_op)
    {
        check(kv_ring_lose(use(), id, detail::sized_op(op)));
    }

    /** Removes this node from the cluster, and waits until other nodes have its data. */
    void leave(const kv_op &op = default_op) { check(kv_leave(use(), detail::sized_op(op))); }

private:
    [[nodiscard]] kv *use() const { return detail::require(db_.get(), "cluster"); }

    /** Returns structs that borrow the names and policies of changes. */
    static std::vector<kv_ring_change> structs_of(const std::vector<ring_change> &changes)
    {
        std::vector<kv_ring_change> structs;

        for (const ring_change &from : changes) {
            kv_ring_change to = KV_RING_CHANGE_INIT;

            to.what = from.what;
            to.node = from.node;
            to.newcomer = from.newcomer;
            to.weight = from.weight;
            if (from.what == KV_RING_ZONE || !from.zone.empty())
                to.zone = detail::c_str(from.zone, "the zone");
            if (from.what == KV_RING_POLICY || !from.space.empty()) {
                to.space = detail::c_str(from.space, "the name");
                to.policy = &from.policy;
            }
            structs.push_back(to);
        }
        return structs;
    }

    detail::store_handle db_;
};

} // namespace libkv

#endif
