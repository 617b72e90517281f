/*
 * Tests of placed stores: siblings, and clusters within the process.
 */
#include "test.hpp"

#include <fstream>
#include <future>
#include <sstream>

/** Returns a node without a network whose key "k" has two siblings. */
static libkv::store with_siblings(libkv::merge_function merge)
{
    libkv::store_options options;

    options.layout = KV_PLACED;
    options.merge = std::move(merge);
    libkv::store db(nullptr, options);
    const request_options first = request_options().context(db.put("k", "0"));

    db.put("k", "1", first);
    db.put("k", "2", first);
    return db;
}

/** Opens nodes with the addresses "0", "1" and so on. The network outlives its C++ object. */
static std::vector<libkv::store> open_cluster(size_t count, uint8_t mode = KV_AP,
                                              libkv::local_network network = {})
{
    std::vector<libkv::store> nodes;

    for (size_t i = 0; i < count; i++) {
        libkv::store_options options;

        options.listen = std::to_string(i);
        options.zone = "zone " + options.listen;
        options.transport = network.new_transport();
        options.start = i == 0 ? KV_CREATE : KV_JOIN;
        options.seeds = {"0"};
        options.timeout_ms = 60000;
        if (mode != KV_AP)
            options.policy.emplace(libkv::default_policy).mode = mode;
        options.checkpoint_dir = std::filesystem::current_path();
        nodes.emplace_back(options.listen, options);
    }
    for (libkv::store &node : nodes)
        node.cluster().wait();
    return nodes;
}

static libkv::member member_at(const libkv::store &db, std::string_view address)
{
    for (const libkv::member &m : db.cluster().members())
        if (m.address == address)
            return m;
    throw std::logic_error("no such member");
}

/** Waits until the ring is settled, and returns its status. Each call waits for all members. */
static libkv::ring_status settled(const libkv::cluster &cluster)
{
    for (;;) {
        libkv::ring_status status = cluster.progress();

        if (status.stage == KV_RING_SETTLED)
            return status;
    }
}

TEST(siblings_are_results_or_errors)
{
    libkv::store db = with_siblings(nullptr);

    assert(db.try_put("k", "3").values.size() == 2 && db.try_get_many({"k"})[0].values.size() == 2);
    assert(CODE_OF(db.get_many({"k"})) == KV_ESIBLINGS);
    assert(db.contains("k") && !db.contains("x"));
    assert(db.watch_key("k").next(60s).value().values.size() == 2);
    db.put("k", "3", request_options().overwrite());
    assert(db.get("k") == "3" && CODE_OF(db.new_transaction()) == KV_ENOTSUP);
}

TEST(a_callable_merges_siblings_to_any_size)
{
    const std::string padding(100000, 'x');
    libkv::store db = with_siblings([&](std::string_view key, const auto &siblings) {
        return padding + std::string(key).append(std::max(siblings.at(0), siblings.at(1)));
    });

    assert(db.get("k") == padding + "k2");
    assert(db.scan().next().value().value == padding + "k2");
}

TEST(a_merge_that_throws_leaves_the_siblings)
{
    libkv::store db = with_siblings([](auto, const auto &) -> std::string { throw host_error(); });
    std::promise<int> submitted;
    const libkv::result event = db.watch_prefix("").next(60s).value();

    assert(event.event == KV_EVENT_VALUE && event.key == "k" && event.values.size() == 2);
    assert(CODE_OF(db.get("k")) == KV_ESIBLINGS && db.read("k").values.size() == 2);
    assert(CODE_OF(db.get_many({"k"})) == KV_ESIBLINGS);
    db.submit_get("k", [&](int code, const libkv::result &) { submitted.set_value(code); });
    assert(submitted.get_future().get() == KV_ESIBLINGS);
    db.close();
}

TEST(a_cluster_describes_and_repairs_itself)
{
    std::vector<libkv::store> nodes = open_cluster(3);
    libkv::store &db = nodes[0];
    const libkv::result written = db.try_put("k", "v", request_options().w(KV_ALL));
    const libkv::cluster_health health = db.cluster().health();
    const std::vector<libkv::replica> replicas = db.explain("k");
    kv_policy strong = libkv::default_policy;

    assert(written.acks == 3 && written.primaries == 3 && written.durability == KV_DISK);
    assert(db.cluster().members().size() == 3 && member_at(db, "1").zone == "zone 1");
    assert(health.answered == 3 && health.members.at(2).version == libkv::library_version());
    assert(replicas.size() == 3 && replicas[2].values == 1 && replicas[2].address.size() == 1);
    assert(db.cluster().repair().nodes_compared == 2);
    strong.mode = KV_STRONG;
    assert(db.space("s", strong).add("n", 2) == 2 && nodes[1].space("s").add("n", 3) == 5);
    assert(db.spaces().at(0).policy.mode == KV_STRONG && db.spaces().at(0).policy.n == 3);
    assert(CODE_OF(libkv::store(nullptr).cluster().members()) == KV_ENOTSUP);
}

TEST(a_hash_tag_is_reversed_and_erased_as_a_range)
{
    std::vector<libkv::store> nodes = open_cluster(3);
    const libkv::range tag = libkv::range::with_prefix("{t}");

    for (const char *key : {"{t}a", "{t}b", "{t}c"})
        nodes[0].put(key, "v", request_options().w(KV_ALL));
    nodes[1].erase_range({"{t}c", {}, "{t}"}, request_options().w(KV_ALL));
    assert(nodes[2].scan(tag).reversed().owned().next().value().key == "{t}b");
    assert(CODE_OF(nodes[2].erase_range({})) == KV_ENOTSUP);
}

TEST(a_serializable_cluster_has_the_calls_of_a_standalone_store)
{
    std::vector<libkv::store> nodes = open_cluster(3, KV_SERIALIZABLE);

    nodes[0].put("ada", "100");
    {
        const libkv::snapshot before = nodes[1].take_snapshot();
        libkv::transaction txn = nodes[1].new_transaction();

        assert(txn.add("ada", -70) == 30 && txn.add("bob", 70) == 70);
        txn.commit();
        assert(nodes[1].get("ada", request_options().at(before)) == "100");
    }
    assert(nodes[2].cluster().health().members.size() == 3);
    assert(nodes[2].space("s").add("n", 2) == 2);
    assert(nodes[2].spaces().at(0).policy.mode == KV_SERIALIZABLE);
    nodes[0].close();
    assert(nodes[2].scan().reversed().owned().next().value().key == "bob");
    nodes[1].erase_range({});
    assert(!nodes[2].contains("ada"));
}

TEST(a_client_of_a_serializable_cluster_has_them_too)
{
    libkv::local_network network;
    const std::vector<libkv::store> nodes = open_cluster(3, KV_SERIALIZABLE, network);
    libkv::store_options options;

    options.flags = KV_CLIENT;
    options.listen = "client";
    options.transport = network.new_transport();
    options.seeds = {"0"};
    options.timeout_ms = 60000;
    libkv::store db(nullptr, options);
    libkv::watch changes = db.watch_key("bob");
    std::promise<std::string> submitted;
    std::stringstream dump;

    assert(changes.next(60s).value().event == KV_EVENT_CURRENT);
    db.new_batch().put("ada", "100").use(db.space("s")).put("k", "v").commit();
    const libkv::snapshot before = db.take_snapshot();

    assert(db.get("ada", request_options().at(before)) == "100");
    db.transact([](libkv::transaction &txn) {
        assert(txn.add("ada", -70) == 30 && txn.add("bob", 70) == 70);
        assert(keys_of(txn.scan()) == "adabob");
    });
    assert(changes.next(60s).value().event == KV_EVENT_VALUE);
    assert(db.get("ada", request_options().at(before)) == "100" && nodes[2].get("ada") == "30");
    assert(keys_of(db.scan().reversed()) == "bobada" && db.get_many({"x", "bob"}).at(1) == "70");
    assert(db.try_put("ada", "", request_options().if_absent()).code == KV_ECONFLICT);
    db.put("ada", "31", request_options().context(db.read("ada").context));
    assert(db.touch("ada") && !db.touch("x") && db.add("ada", 1) == 32);
    db.submit_get("ada", [&](int, const libkv::result &r) { submitted.set_value(r.values.at(0)); });
    assert(submitted.get_future().get() == "32");
    assert(db.dump(dump).entries == 3);
    db.erase_range({});
    db.drop_space("s");
    assert(keys_of(db.scan()).empty() && db.spaces().empty());
    assert(db.load(dump).entries == 3 && db.space("s").get("k") == "v");
}

TEST(calls_run_on_another_node)
{
    std::vector<libkv::store> nodes = open_cluster(3);

    nodes[1].put("k", "v", request_options().w(KV_ALL));
    libkv::remote_node other = nodes[0].cluster().node(member_at(nodes[0], "1").node);

    assert(other.stats().puts == 1 && nodes[0].stats().puts == 0);
    assert(other.compact().bytes_left == 0 && other.verify().tables > 0);
    assert(other.repair().nodes == 2);
    other.checkpoint("backup"s);
    assert(std::filesystem::exists("backup/CURRENT"));
    assert(CODE_OF(nodes[0].cluster().node(1).verify()) == KV_ENOENT);
}

TEST(the_ring_is_changed_by_plans)
{
    using change = libkv::ring_change;
    std::vector<libkv::store> nodes = open_cluster(4);
    libkv::cluster cluster = nodes[0].cluster();

    nodes[0].put("k", "v");
    settled(cluster);
    const uint64_t second = member_at(nodes[0], "1").node;
    const libkv::ring_plan removal = cluster.plan({change::remove(second)});
    const libkv::ring_plan plan =
        cluster.plan({change::set_weight(second, 50), change::set_zone(second, "other"s)});

    assert(removal.partitions > 0 && removal.moves.at(0).partitions > 0);
    assert(cluster.redundancy().at(0).replicas == 3);
    assert(cluster.redundancy({change::lose(second)}).at(0).replicas == 2);
    assert(CODE_OF(cluster.plan({change::replace(second, 1)})) == KV_ENOENT);
    cluster.commit(plan);
    assert(settled(cluster).plan == plan.id && CODE_OF(cluster.commit(removal)) == KV_ECONFLICT);
    assert(member_at(nodes[0], "1").weight == 50 && member_at(nodes[0], "1").zone == "other");
    assert(CODE_OF(cluster.abort(plan.id)) == KV_EBUSY);
    assert(CODE_OF(cluster.lose(member_at(nodes[0], "0").node)) == KV_EINVAL);
    nodes[3].cluster().leave();
    settled(cluster);
    assert(cluster.members().size() == 3 && nodes[0].get("k") == "v");
}

TEST(a_plan_changes_policies)
{
    using change = libkv::ring_change;
    std::vector<libkv::store> nodes = open_cluster(3);
    libkv::cluster cluster = nodes[0].cluster();
    libkv::keyspace named = nodes[0].space("named");
    kv_policy policy = nodes[0].policy();

    named.put("k", "v");
    settled(cluster);
    assert(policy.n == 3);
    policy.n = 2;
    const change first = change::set_policy("", policy);

    policy.ttl_ms = 60000;
    assert(CODE_OF(cluster.plan({change::set_policy("missing", policy)})) == KV_ENOENT);
    assert(CODE_OF(cluster.plan({change::set_policy("named\0"s, policy)})) == KV_EINVAL);
    cluster.commit(cluster.plan({first, change::set_policy("named"s, policy)}));
    settled(cluster);
    assert(nodes[0].policy().n == 2 && nodes[0].policy().ttl_ms == 0);
    assert(named.policy().n == 2 && named.policy().ttl_ms == 60000 && named.get("k") == "v");
}

TEST(a_closed_member_is_declared_lost)
{
    std::vector<libkv::store> nodes = open_cluster(3);
    libkv::cluster cluster = nodes[0].cluster();

    nodes[0].put("k", "v", request_options().w(KV_ALL));
    const uint64_t last = member_at(nodes[0], "2").node;

    nodes[2].close();
    cluster.lose(last);
    const libkv::cluster_health health = cluster.health();

    assert(member_at(nodes[0], "2").state == KV_MEMBER_LOST);
    assert((health.problems & KV_HEALTH_REPLICAS) && !health.why.empty());
}
