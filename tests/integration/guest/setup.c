/*
 * The guest's store, its data, and the process of the peers. See guest.h.
 *
 * 1. A cluster has two replicas of each key, so the guest's node also forwards requests. The last
 *    write wins, so that two actors leave no siblings.
 * 2. The stored data is twice the budget, so that most reads miss the cache.
 * 3. The peers end when the guest closes its end of their socket.
 */
#include "integration/guest/guest.h"

#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "support/ports.h"

#define STORED_BYTES (2 * GUEST_BUDGET)
#define BATCH_BYTES  ((size_t)128 << 10)
#define COLD_STRIDE  37u /* keys between two reads: more than a block has */
#define POLL_MS      10
#define VISITORS_MAX 256u

/* Steps that take a client as far as the first message of its handshake. */
#define VISITOR_ROUNDS 5u

const kv_policy guest_one_replica = {sizeof(kv_policy), .n = 1};

static char key_file[GUEST_PATH_MAX];
static const char *seeds[1] = {guest.addresses[1]};

/* --- Keys and values ------------------------------------------------------------------------ */

kv_slice guest_value(void)
{
    static uint64_t words[GUEST_LARGE_VALUE / sizeof(uint64_t)];

    /* Every fourth word stays 0, so that tables are compressed, but not to nothing. */
    if (!words[1])
        for (size_t i = 0; i < sizeof words / sizeof words[0]; i++)
            words[i] = i % 4 ? kvt_rng_next(&guest.rng) | 1 : 0;
    return (kv_slice){words, GUEST_INPUT(VALUE)};
}

static unsigned stored_keys(void)
{
    return (unsigned)(STORED_BYTES / GUEST_INPUT(VALUE));
}

kv_slice guest_stored_key(guest_actor *a, unsigned number)
{
    unsigned size = GUEST_INPUT(VALUE), n = number % stored_keys();
    int len = snprintf(a->key, sizeof a->key, "{%u-%02zu}/%04u", size, n / (BATCH_BYTES / size), n);

    return (kv_slice){a->key, (size_t)len};
}

kv_slice guest_cold_key(guest_actor *a)
{
    return guest_stored_key(a, a->cursor += COLD_STRIDE);
}

kv_slice guest_written_key(guest_actor *a, unsigned number)
{
    return (kv_slice){a->key, (size_t)snprintf(a->key, sizeof a->key, "{w}/%u", number % 64)};
}

const char *guest_path(guest_actor *a, const char *name, unsigned number)
{
    (void)snprintf(a->path, sizeof a->path, "%s/%s-%u-%u", guest.dir, name, a->number, number);
    return a->path;
}

void guest_fill(guest_actor *a)
{
    kv_slice value = guest_value();
    kv_op op = KV_OP_INIT;
    kv_batch *batch = NULL;

    op.durability = KV_OS;
    MUST(kv_batch_new(guest.db, &batch));
    for (unsigned n = 0; batch && n < stored_keys(); n++) {
        kv_slice key = guest_stored_key(a, n);

        MUST(kv_batch_put(batch, key.data, key.len, value.data, value.len, NULL));
        if ((n + 1) % (BATCH_BYTES / value.len) == 0)
            MUST(kv_batch_commit(batch, &op, NULL));
    }
    DO(kv_batch_free(batch));
    WITH_DATA_ONLY(kv_flush(guest.db));
}

void guest_evict(void)
{
    char path[GUEST_PATH_MAX];
    DIR *dir;

    (void)snprintf(path, sizeof path, "%s/store", guest.dir);
    dir = opendir(path);
    for (const struct dirent *e; dir && (e = readdir(dir));) {
        int fd = strstr(e->d_name, ".sst") ? openat(dirfd(dir), e->d_name, O_RDONLY) : -1;

        if (fd >= 0) {
            (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
            (void)close(fd);
        }
    }
    if (dir)
        (void)closedir(dir);
}

/* A stepped store gets submitted writes, as from a loop that must not block. */
void guest_write_budgets(guest_actor *a)
{
    static const char zeros[GUEST_LARGE_VALUE];
    bool submits = guest.mode != GUEST_THREADED || kvt_rng_below(&guest.rng, 2);
    kv_request put = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;

    op.durability = KV_OS;
    put.call = KV_REQUEST_PUT;
    put.value = (kv_slice){zeros, sizeof zeros};
    put.op = &op;
    a->allowed = KV_OK;
    for (unsigned n = 0; n < 3 * GUEST_BUDGET / sizeof zeros; n++) {
        if (guest.shared->pause_state == GUEST_RESUMED)
            break;
        put.key = (kv_slice){a->key, (size_t)snprintf(a->key, sizeof a->key, "many/%u", n % 64)};
        if (!submits)
            MUST(kv_put(guest.db, put.key.data, put.key.len, zeros, sizeof zeros, &op, NULL));
        else if (guest_submit(a, guest.db, &put, NULL) == KV_OK && n % 4 == 3)
            guest_await(a);
    }
    guest_await(a);
}

/* --- Stores --------------------------------------------------------------------------------- */

kv_options guest_options(enum guest_role role, const char *listen)
{
    static const kv_policy policy = {sizeof policy, .n = 2, .conflict = KV_LAST_WRITE_WINS};
    static const kv_policy serializable = {sizeof serializable, .n = 2, .mode = KV_SERIALIZABLE};
    kv_options o = KV_OPTIONS_INIT;

    o.memory = GUEST_BUDGET;
    o.mode = guest.mode == GUEST_THREADED ? KV_THREADED : KV_STEPPED;
    o.workers = guest.mode == GUEST_WITH_WORKERS ? GUEST_WORKERS : 0;
    if (role == GUEST_STANDALONE)
        return o;
    o.flags = role == GUEST_CLIENT ? KV_CLIENT : 0;
    o.listen = role == GUEST_NODE ? listen : NULL;
    o.policy = role != GUEST_NODE ? NULL : guest.serializable ? &serializable : &policy;
    o.checkpoint_dir = role == GUEST_NODE ? guest.dir : NULL;
    o.seeds = seeds;
    o.seed_count = 1;
    o.timeout_ms = GUEST_TIMEOUT_MS;
#ifdef KV_WITHOUT_TLS
    o.flags |= KV_TRUSTED_NETWORK;
#else
    o.cluster_key_file = key_file;
#endif
    return o;
}

void guest_await_ring(guest_actor *a)
{
    static kv_member members[3] = {KV_MEMBER_INIT, KV_MEMBER_INIT, KV_MEMBER_INIT};
    static kv_ring_status status = KV_RING_STATUS_INIT;

    for (size_t ready = 0; ready < (guest.role == GUEST_NODE ? 3u : 2u);) {
        size_t count = 3;

        guest_await_fd(-1, POLL_MS);
        if (MUST(kv_wait_cluster(guest.db, NULL)) || MUST(kv_members(guest.db, members, &count)) ||
            MUST(kv_ring_progress(guest.db, NULL, &status)))
            _exit(EXIT_FAILURE);
        ready = 0;
        for (size_t i = 0; i < count; i++) {
            ready += members[i].partitions > 0 && members[i].state == KV_MEMBER_ALIVE &&
                     status.stage == KV_RING_SETTLED;
            if (strcmp(members[i].address, guest.addresses[0]) == 0)
                guest.own_id = members[i].node;
            else
                guest.peer_id = members[i].node;
        }
    }
}

void guest_open(guest_actor *a)
{
    kv_options o = guest_options(guest.role, guest.addresses[0]);
    kv_policy strong = KV_POLICY_STRONG_INIT;

    o.allocator = &guest_allocator;
    if (guest.late && guest.mode == GUEST_THREADED)
        o.flags |= KV_CALLBACKS_IN_STEP;
    strong.n = 2;
    (void)snprintf(a->path, sizeof a->path, "%s/store", guest.dir);
    if (MUST(kv_open(a->path, &o, &guest.db)))
        _exit(EXIT_FAILURE);
    if (guest.role != GUEST_STANDALONE)
        guest_await_ring(a);
    if (MUST(kv_space(guest.db, "strong", IS_ORDERED ? NULL : &strong, &guest.strong)))
        _exit(EXIT_FAILURE);
    guest_fill(a);
}

void guest_close(guest_actor *a)
{
    for (unsigned i = 0; i < 2; i++)
        DO(kv_result_free(&guest.actors[i].result));
    MUST(kv_close(guest.strong));
    MUST(kv_close(guest.db));
    guest.db = guest.strong = NULL;
}

/* --- The peers ------------------------------------------------------------------------------ */

static void require(int err, const char *what)
{
    if (err)
        guest_violation("the peers cannot %s: %s", what, kv_error_detail());
}

/* Makes the calls of a monitor and of an operator, which the guest's node must serve. */
static void operate(kv *client, uint64_t node)
{
    static kv_statistics stats = KV_STATISTICS_INIT;
    static kv_health health = KV_HEALTH_INIT;
    static unsigned backups;
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_plan plan = KV_PLAN_INIT;
    char name[32];

    change.what = KV_RING_WEIGHT;
    change.node = node;
    change.weight = 50;
    plan.changes = &change;
    plan.change_count = 1;
    (void)snprintf(name, sizeof name, "visitor-%u", backups++);
    require(kv_cluster_health(client, NULL, &health, NULL, NULL), "check the health");
    require(kv_node_stats(client, node, NULL, &stats), "get statistics");
    require(kv_ring_plan(client, &plan, NULL), "plan");
    require(kv_node_verify(client, node, NULL, NULL), "verify");
    require(kv_node_checkpoint(client, node, name, NULL), "make a checkpoint");
    require(kv_node_compact(client, node, NULL, NULL), "compact");
}

struct visit {
    uint64_t node, count;
};

static void visit(int fd, struct visit v)
{
    static kv *clients[VISITORS_MAX];
    const char *address = guest.addresses[0];
    kv_options o = guest_options(GUEST_CLIENT, NULL);

    o.mode = KV_STEPPED;
    o.seeds = &address;
    for (unsigned i = 0; i < v.count; i++)
        require(kv_open(NULL, &o, &clients[i]), "open a client");
    for (unsigned i = 0; i < VISITOR_ROUNDS * v.count; i++)
        require(kv_step(clients[i % v.count], 0), "step");
    require(write(fd, "", 1) != 1, "answer");
    for (unsigned i = 0; i < v.count; i++)
        require(kv_wait_cluster(clients[i], NULL), "reach the cluster");
    operate(clients[v.count - 1], v.node);
    for (unsigned i = 0; i < v.count; i++)
        require(kv_close(clients[i]), "close a client");
    require(write(fd, "", 1) != 1, "answer");
}

/* The guest does not step before the first answer, so that all connections are ready at once. */
void guest_receive_visitors(unsigned count)
{
    struct visit v = {guest.own_id, count};
    char byte;

    require(write(guest.peers_fd, &v, sizeof v) != sizeof v, "be asked");
    require(read(guest.peers_fd, &byte, 1) != 1, "connect");
    guest_await_fd(guest.peers_fd, -1);
    require(read(guest.peers_fd, &byte, 1) != 1, "finish their visit");
}

static void run_peers(int fd)
{
    struct rlimit limit;
    struct visit v;

    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        limit.rlim_cur = limit.rlim_max;
        (void)setrlimit(RLIMIT_NOFILE, &limit);
    }
    guest.mode = GUEST_THREADED;
    for (unsigned i = 1; i <= 2; i++) {
        kv_options o = guest_options(GUEST_NODE, guest.addresses[i]);
        kv *node;

        o.memory = 0;
        o.start = i == 1 ? KV_CREATE : KV_JOIN;
        o.seed_count = i == 1 ? 0 : 1;
        require(kv_open(guest_path(&guest.actors[0], "peer", i), &o, &node), "open a node");
    }
    require(write(fd, "", 1) != 1, "answer");
    while (read(fd, &v, sizeof v) == sizeof v)
        visit(fd, v);
    _exit(EXIT_SUCCESS);
}

void guest_start_peers(void)
{
    static const char key[] = "0123456789abcdef0123456789abcdef\n";
    uint16_t ports[3];
    int fds[2], fd;
    char byte;

    (void)snprintf(key_file, sizeof key_file, "%s/cluster.key", guest.dir);
    fd = open(key_file, O_WRONLY | O_CREAT, 0600);
    if (fd < 0 || write(fd, key, sizeof key - 1) < 0 || close(fd) ||
        socketpair(AF_UNIX, SOCK_STREAM, 0, fds))
        abort();
    kvt_free_ports(ports, 3);
    for (unsigned i = 0; i < 3; i++)
        (void)snprintf(guest.addresses[i], sizeof guest.addresses[i], "127.0.0.1:%u", ports[i]);
    guest.peers_fd = fds[0];
    if (guest.role != GUEST_STANDALONE && fork() == 0) {
        (void)close(fds[0]);
        run_peers(fds[1]);
    }
    (void)close(fds[1]);
    if (guest.role != GUEST_STANDALONE)
        require(read(fds[0], &byte, 1) != 1, "start");
}
