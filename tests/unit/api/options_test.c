/*
 * Options (api/options.h): all defaults, and an error that names the field for each invalid value.
 */
#include "api/options.h"

#include "unit/api/fixture.h"

static kv_options options;
static kv_allocator allocator;
static kv_policy policy;
static kvi_api_settings set;

static void *no_alloc(void *user, size_t bytes)
{
    (void)user;
    (void)bytes;
    return NULL;
}

static void *no_resize(void *user, void *old, size_t bytes)
{
    (void)user;
    (void)old;
    (void)bytes;
    return NULL;
}

static void no_free(void *user, void *old)
{
    (void)user;
    (void)old;
}

static void begin(void)
{
    options = (kv_options)KV_OPTIONS_INIT;
    allocator = (kv_allocator)KV_ALLOCATOR_INIT;
    allocator.alloc = no_alloc;
    allocator.resize = no_resize;
    allocator.free = no_free;
    policy = (kv_policy)KV_POLICY_INIT;
    memset(&set, 0, sizeof set);
}

static void check_defaults(const char *path, const kv_options *o)
{
    OK(kvi_api_options_resolve(path, o, true, &set));
    cr_assert_eq(set.memory, (size_t)64 << 20);
    cr_assert_eq(set.workers, 2);
    cr_assert_eq(set.compression, 1);
    cr_assert_eq(set.durability, path ? KV_DISK : KV_MEMORY);
    cr_assert_eq(set.layout, KV_LAYOUT_DEFAULT);
    cr_assert(set.may_create && !set.must_create);
    cr_assert(!set.policy && !set.allocator && !set.log && !set.user && !set.merge);
    cr_assert(!set.stepped && !set.callbacks_in_step && !set.listen && !set.transport);
}

Test(api_options, all_defaults, .init = begin)
{
    check_defaults("x", NULL);
    check_defaults("x", &options);
    check_defaults(NULL, NULL);
    check_defaults(NULL, &options);
}

static void log_line(void *user, int level, const char *message)
{
    (void)user;
    (void)level;
    (void)message;
}

Test(api_options, given_options_are_used, .init = begin)
{
    options.flags = KV_MUST_EXIST;
    options.memory = (size_t)4 << 20;
    options.durability = KV_OS;
    options.disk = 1 << 30;
    options.write_rate = 1 << 20;
    options.workers = 16;
    options.layout = KV_ORDERED;
    options.compression = KV_COMPRESS_NONE;
    options.policy = &policy;
    options.allocator = &allocator;
    options.log = log_line;
    options.user = &options;
    policy.ttl_ms = KV_TTL_MAX;
    OK(kvi_api_options_resolve("x", &options, true, &set));
    cr_assert_eq(set.memory, (size_t)4 << 20);
    cr_assert_eq(set.workers, 16);
    cr_assert_eq(set.compression, KV_COMPRESS_NONE);
    cr_assert_eq(set.durability, KV_OS);
    cr_assert(set.disk == 1 << 30 && set.write_rate == 1 << 20);
    cr_assert_eq(set.layout, KV_ORDERED);
    cr_assert(!set.may_create && !set.must_create);
    cr_assert(set.policy == &policy && set.allocator == &allocator && set.log == log_line &&
              set.user == &options);
    options.flags = KV_MUST_CREATE;
    OK(kvi_api_options_resolve("x", &options, true, &set));
    cr_assert(set.may_create && set.must_create);
    options.flags = 0;
    options.durability = KV_MEMORY;
    options.disk = options.write_rate = 0;
    OK(kvi_api_options_resolve(NULL, &options, true, &set));
    OK(kvi_api_options_resolve("x", &options, true, &set));
}

/** Checks that the options are refused with a detail that names the field, and that nothing is
 *  resolved. Resets the options. */
static void refused(const char *path, const char *field)
{
    kvi_api_settings none = {0};

    options.policy = &policy;
    options.allocator = &allocator;
    FAILS(kvi_api_options_resolve(path, &options, true, &set), KV_EINVAL, field);
    cr_assert_arr_eq(&set, &none, sizeof set);
    begin();
}

Test(api_options, a_wrong_size_or_flag_is_named, .init = begin)
{
    options.size = 0;
    refused("x", "kv_options.size is 0");
    options.size++;
    refused("x", "kv_options.size");
    options.flags = 1u << 30;
    refused("x", "kv_options.flags has 0x40000000");
    options.flags = KV_MUST_EXIST | KV_MUST_CREATE;
    refused("x", "KV_MUST_EXIST and KV_MUST_CREATE");
    options.flags = KV_TABLE_FORMAT_1 | KV_UPGRADE_TABLES;
    refused("x", "KV_TABLE_FORMAT_1 and KV_UPGRADE_TABLES");
    options.flags = KV_MUST_EXIST;
    refused(NULL, "kv_options.flags");
    policy.size--;
    refused("x", "kv_policy.size");
    policy.flags = 1;
    refused("x", "kv_policy.flags");
    allocator.size = 7;
    refused("x", "kv_allocator.size is 7");
    allocator.flags = 1u << 31;
    refused("x", "kv_allocator.flags has 0x80000000");
}

Test(api_options, a_wrong_number_is_named, .init = begin)
{
    options.memory = ((size_t)1 << 20) - 1;
    refused("x", "kv_options.memory is 1048575");
    options.memory = ((size_t)4 << 20) - 1;
    refused(NULL, "kv_options.memory is 4194303");
    options.memory = ((size_t)4 << 20) - 1;
    options.layout = KV_PLACED;
    refused("x", "kv_options.memory is 4194303");
    options.disk = (256 << 10) - 1;
    refused("x", "kv_options.disk is 262143, less than the minimum of 262144");
    options.disk = 1 << 30;
    refused(NULL, "kv_options.disk is set, but a store in memory");
    options.log_limit = 1000;
    refused("x", "kv_options.log_limit is 1000");
    options.log_limit = 0;
    options.write_rate = 65535;
    refused("x", "kv_options.write_rate is 65535");
    options.write_rate = 65536;
    refused(NULL, "kv_options.write_rate is set, but a store in memory");
    options.durability = KV_DISK + 1;
    refused("x", "kv_options.durability is 4");
    options.durability = KV_OS;
    refused(NULL, "kv_options.durability");
    options.durability = KV_DISK;
    refused(NULL, "kv_options.durability");
    options.workers = 17;
    refused("x", "kv_options.workers is 17");
    options.layout = 3;
    refused("x", "kv_options.layout is 3");
    options.mode = 2;
    refused("x", "kv_options.mode is 2");
    options.start = 2;
    refused("x", "kv_options.start is 2");
    options.compression = 20;
    refused("x", "kv_options.compression is 20");
    options.compression = -3;
    refused("x", "kv_options.compression is -3");
    options.reserved[2] = 9;
    refused("x", "kv_options.reserved[2] is 9");
    options.reserved2 = 1;
    refused("x", "kv_options.reserved2 is not 0");
    options.timeout_ms = 1;
    refused("x", "kv_options.timeout_ms is only for cluster nodes");
    policy.ttl_ms = KV_TTL_MAX + 1;
    refused("x", "kv_policy.ttl_ms is 31536000000001");
}

Test(api_options, a_missing_function_or_path_is_named, .init = begin)
{
    allocator.alloc = NULL;
    refused("x", "kv_allocator.alloc is NULL");
    allocator.resize = NULL;
    refused("x", "kv_allocator.resize is NULL");
    allocator.free = NULL;
    refused("x", "kv_allocator.free is NULL");
    refused("", "path is empty");
}

/* --- threads and steps ------------------------------------------------------------------------ */

Test(api_options, a_stepped_store_has_the_workers_that_it_asks_for, .init = begin)
{
    options.mode = KV_STEPPED;
    OK(kvi_api_options_resolve("x", &options, true, &set));
    cr_assert(set.stepped && set.callbacks_in_step);
    cr_assert_eq(set.workers, 0);
    options.workers = 3;
    OK(kvi_api_options_resolve("x", &options, true, &set));
    cr_assert_eq(set.workers, 3);
    options.mode = KV_THREADED;
    options.workers = 0;
    options.flags = KV_CALLBACKS_IN_STEP;
    OK(kvi_api_options_resolve(NULL, &options, true, &set));
    cr_assert(!set.stepped && set.callbacks_in_step);
    cr_assert_eq(set.workers, 2);
}

/* --- clusters --------------------------------------------------------------------------------- */

static kv_transport transport;
static const char *seeds[2];

static int no_start(void *self, kv_inbox *inbox, const kv_host *host, const char *listen)
{
    (void)self, (void)inbox, (void)host, (void)listen;
    return KV_EIO;
}

static int no_send(void *self, const char *address, const kv_slice *parts, size_t count,
                   int urgency)
{
    (void)self, (void)address, (void)parts, (void)count, (void)urgency;
    return KV_EIO;
}

static int no_step(void *self, uint64_t timeout_ns)
{
    (void)self, (void)timeout_ns;
    return KV_EIO;
}

static void no_stop(void *self)
{
    (void)self;
}

static void begin_node(void)
{
    begin();
    transport = (kv_transport)KV_TRANSPORT_INIT;
    transport.max_message = 1200;
    transport.start = no_start;
    transport.send = no_send;
    transport.stop = no_stop;
    seeds[0] = "other:1";
    seeds[1] = "other:2";
    options.listen = "me:1";
    options.transport = &transport;
}

static void node_refused(int code, const char *detail)
{
    FAILS(kvi_api_options_resolve("x", &options, true, &set), code, detail);
    begin_node();
}

Test(api_options, client_listen_needs_a_member_with_a_transport_and_a_key, .init = begin_node)
{
    static const char *const WRONG[][2] = {{"", "kv_options.client_listen"},
                                           {"0.0.0.0:7000", "every address of this host"},
                                           {"[::]:7000", "every address of this host"}};

    options.client_listen = "host:7000";
    options.flags = KV_TRUSTED_NETWORK;
    node_refused(KV_EINVAL, "client_listen must authenticate clients");
    options.client_listen = "host:7000";
    options.flags = KV_CLIENT;
    node_refused(KV_EINVAL, "client_listen is only for members");
    options.client_listen = "host:7000";
    options.transport = NULL;
    node_refused(KV_EINVAL, "client_listen needs kv_options.transport");
    options = (kv_options){.size = sizeof options, .client_listen = "host:7000"};
    node_refused(KV_EINVAL, "client_listen has no meaning without listen");
    for (size_t i = 0; i < sizeof WRONG / sizeof *WRONG; i++) {
        options.cluster_key_file = "cluster.key";
        options.client_listen = WRONG[i][0];
        node_refused(KV_EINVAL, WRONG[i][1]);
    }
    options.cluster_key_file = "cluster.key";
    options.client_listen = "host:7000";
    OK(kvi_api_options_resolve("x", &options, true, &set));
    cr_assert_str_eq(set.client_listen, "host:7000");
}

Test(api_options, a_client_keeps_nothing, .init = begin_node)
{
    options.flags = KV_CLIENT;
    OK(kvi_api_options_resolve("x", &options, true, &set));
    cr_assert_eq(set.weight, 0);
    options.weight = 1;
    cr_assert_eq(kvi_api_options_resolve("x", &options, true, &set), KV_EINVAL);
    cr_assert(strstr(kv_error_detail(), "but weight is only for"));
    options.weight = 0;
    options.start = KV_CREATE;
    cr_assert_eq(kvi_api_options_resolve("x", &options, true, &set), KV_EINVAL);
    cr_assert(strstr(kv_error_detail(), "but start KV_CREATE is only for"));
}

Test(api_options, a_node_has_its_defaults, .init = begin_node)
{
    OK(kvi_api_options_resolve("x", &options, true, &set));
    cr_assert_eq(set.layout, KV_PLACED);
    cr_assert(!set.create && !set.trusted && !set.zone && set.seed_count == 0);
    cr_assert_str_eq(set.advertise, "me:1");
    cr_assert_eq(set.weight, 100);
    options.advertise = "outside:1";
    options.start = KV_CREATE;
    options.flags = KV_TRUSTED_NETWORK;
    options.seeds = seeds;
    options.seed_count = 2;
    options.zone = "a";
    options.weight = 7;
    options.layout = KV_PLACED;
    policy.n = KV_REPLICAS_MAX;
    policy.r = KV_ALL;
    policy.w = KV_QUORUM;
    policy.conflict = KV_LAST_WRITE_WINS;
    options.policy = &policy;
    OK(kvi_api_options_resolve(NULL, &options, true, &set));
    cr_assert(set.create && set.trusted && set.seeds == seeds && set.seed_count == 2);
    cr_assert_str_eq(set.listen, "me:1");
    cr_assert_str_eq(set.advertise, "outside:1");
    cr_assert_str_eq(set.zone, "a");
    cr_assert_eq(set.weight, 7);
}

Test(api_options, a_placed_store_alone_needs_no_network, .init = begin)
{
    options.layout = KV_PLACED;
    OK(kvi_api_options_resolve("x", &options, true, &set));
    cr_assert(!set.transport && !set.listen);
    cr_assert_eq(set.layout, KV_PLACED);
}

Test(api_options, default_transport_is_authenticated_tcp, .init = begin_node)
{
    static const kv_tls tls = KV_TLS_INIT;

    options.transport = NULL;
    options.flags = KV_TRUSTED_NETWORK;
    OK(kvi_api_options_resolve("x", &options, true, &set));
    cr_assert_null(set.transport);
    options.flags = 0;
    options.cluster_key = (kv_slice){"0123456789abcdef", 16};
    OK(kvi_api_options_resolve("x", &options, true, &set));
    cr_assert_eq(set.cluster_key.len, 16);
    options.cluster_key.len = 0;
    options.tls = &tls;
    OK(kvi_api_options_resolve("x", &options, true, &set));
    cr_assert(set.tls == &tls);
    options.tls = NULL;
    options.cluster_key_file = "cluster.key";
    OK(kvi_api_options_resolve("x", &options, true, &set));
    cr_assert_str_eq(set.cluster_key_file, "cluster.key");
}

Test(api_options, a_node_without_a_network_is_refused, .init = begin_node)
{
    static const kv_tls tls = KV_TLS_INIT;

    options.transport = NULL;
    node_refused(KV_EINVAL, "does not authenticate nodes: set kv_options.cluster_key");
    options.cluster_key_file = "cluster.key";
    node_refused(KV_EINVAL, "kv_options.cluster_key_file is only for the TCP transport");
    options.cluster_key_file = NULL;
    options.tls = &tls;
    node_refused(KV_EINVAL,
                 "kv_options.tls is only for the TCP transport, but kv_options.transport is set");
    options.cluster_key = (kv_slice){"key", 3};
    node_refused(KV_EINVAL, "kv_options.cluster_key is only for the TCP transport");
    transport.size = 7;
    node_refused(KV_EINVAL, "kv_transport.size is 7");
    transport.max_message = 1199;
    node_refused(KV_EINVAL, "kv_transport.max_message is 1199");
    transport.start = NULL;
    node_refused(KV_EINVAL, "kv_transport.start is NULL");
    transport.send = NULL;
    node_refused(KV_EINVAL, "kv_transport.send is NULL");
    transport.stop = NULL;
    node_refused(KV_EINVAL, "kv_transport.stop is NULL");
    transport.step = no_step;
    node_refused(KV_EINVAL, "kv_transport.wake is NULL");
}

Test(api_options, a_wrong_field_of_a_node_is_named, .init = begin_node)
{
    static char longer[257];

    memset(longer, 'a', sizeof longer - 1);
    options.listen = "";
    node_refused(KV_EINVAL, "kv_options.listen is empty");
    options.listen = longer;
    node_refused(KV_EINVAL, "kv_options.listen is longer than the limit of 255");
    options.advertise = longer;
    node_refused(KV_EINVAL, "kv_options.advertise is longer");
    options.zone = longer;
    node_refused(KV_EINVAL, "kv_options.zone is longer than the limit of 63");
    options.seeds = seeds;
    options.seed_count = 65;
    node_refused(KV_EINVAL, "kv_options.seed_count is 65");
    options.seed_count = 1;
    node_refused(KV_EINVAL, "kv_options.seeds is NULL");
    options.seeds = seeds;
    options.seed_count = 2;
    seeds[1] = NULL;
    node_refused(KV_EINVAL, "kv_options.seeds[1] is NULL");
    options.layout = KV_ORDERED;
    node_refused(KV_EINVAL, "layout is KV_ORDERED");
    options.policy = &policy;
    policy.n = 9;
    node_refused(KV_EINVAL, "kv_policy.n is 9");
    options.policy = &policy;
    policy.w = 9;
    node_refused(KV_EINVAL, "kv_policy.w is 9");
    options.policy = &policy;
    policy.mode = KV_STRONG;
    policy.w = 2;
    node_refused(KV_EINVAL, "kv_policy.w");
    options.policy = &policy;
    policy.mode = KV_SERIALIZABLE;
    policy.w = 2;
    node_refused(KV_EINVAL, "kv_policy.w is 2, but in a serializable cluster");
    options.policy = &policy;
    policy.mode = 3;
    node_refused(KV_EINVAL, "kv_policy.mode is 3");
    options.policy = &policy;
    policy.conflict = 2;
    node_refused(KV_EINVAL, "kv_policy.conflict is 2");
    options.policy = &policy;
    policy.reserved[1] = 1;
    node_refused(KV_EINVAL, "kv_policy.reserved[1] is 1");
}

static int no_merge(void *user, kv_slice key, const kv_value *siblings, uint32_t count, void *out,
                    size_t capacity, size_t *len)
{
    (void)user, (void)key, (void)siblings, (void)count, (void)out, (void)capacity, (void)len;
    return KV_EIO;
}

Test(api_options, node_options_are_refused_for_other_stores, .init = begin)
{
    options.advertise = "me:1";
    refused("x", "kv_options.advertise has no meaning without listen");
    options.seeds = seeds;
    refused("x", "kv_options.seeds has no meaning without listen");
    options.zone = "a";
    refused("x", "kv_options.zone has no meaning without listen");
    options.weight = 1;
    refused("x", "kv_options.weight has no meaning without listen");
    options.checkpoint_dir = "backups";
    refused("x", "kv_options.checkpoint_dir has no meaning without listen");
    options.listen = "me:1";
    options.checkpoint_dir = "";
    refused("x", "kv_options.checkpoint_dir is empty");
    options.transfer_rate = 1 << 20;
    refused("x", "kv_options.transfer_rate has no meaning without listen");
    options.listen = "me:1";
    options.transfer_rate = 65535;
    refused("x", "kv_options.transfer_rate is 65535");
    options.transport = &transport;
    refused("x", "kv_options.transport has no meaning without listen");
    options.cluster_key_file = "cluster.key";
    refused("x", "kv_options.cluster_key_file has no meaning without listen");
    options.cluster_key = (kv_slice){"key", 3};
    refused("x", "kv_options.cluster_key has no meaning without listen");
    options.flags = KV_TRUSTED_NETWORK;
    refused("x", "kv_options.flags (KV_TRUSTED_NETWORK) has no meaning without listen");
    options.flags = KV_CLIENT;
    options.advertise = "a:1";
    refused("x", "kv_options.advertise has no meaning without listen");
    options.flags = KV_CLIENT;
    transport = (kv_transport)KV_TRANSPORT_INIT;
    options.transport = &transport;
    refused("x", "kv_transport.flags lacks KV_TRANSPORT_ANSWERS");
    options.start = KV_CREATE;
    refused("x", "kv_options.start is only for cluster nodes");
    options.merge = no_merge;
    refused("x", "kv_options.merge is only for cluster nodes");
    policy.n = 1;
    refused("x", "kv_policy.n is only for cluster nodes");
    policy.r = 1;
    refused("x", "kv_policy.r is only for cluster nodes");
    policy.conflict = KV_LAST_WRITE_WINS;
    refused("x", "kv_policy.conflict is only for cluster nodes");
    options.layout = KV_PLACED;
    options.merge = no_merge;
    options.start = KV_CREATE;
    policy.n = 1;
    options.policy = &policy;
    OK(kvi_api_options_resolve("x", &options, true, &set));
    cr_assert(set.merge == no_merge);
}
