/*
 * kvctl serve: runs a node until a signal comes, or until the node can no longer serve.
 *
 * 1. All threads block the signals that end the node, and the main thread waits for them. So the
 *    store is closed in order, also if the signal comes while it is opened.
 * 2. The environment sets only the store's key, without which the node would store plain data. Its
 *    other variables are meant for the operator's own commands, and may name another cluster or a
 *    weaker credential.
 * 3. A removed node ends with KVCTL_OK, so that no supervisor restarts it: it would join again. A
 *    node that has to be reopened ends with KVCTL_FAILED, so that a supervisor does restart it.
 * 4. The node is ready when its store is open and it listens. If it waited for its cluster, too,
 *    nodes could not be started one after the other.
 */
#include "serve.h"
#include "cluster.h"
#include "purpose.h"
#include "request.h"
#include "system.h"

#include <errno.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define SILENCE_MS 30000 /* --lost: longest wait until the named members are known to be dead */

/** The events of the library after which the node refuses all requests. */
static const struct ending {
    const char *event; /* the start of its line */
    int level, code;
    const char *last_line;
} ENDINGS[] = {
    {"removed-from-cluster ", KV_LOG_INFO, KVCTL_OK, "serve-ends reason=removed"},
    {"directory-lacks-writes ", KV_LOG_ERROR, KVCTL_FAILED, "serve-ends reason=needs-restart"},
    {"directory-is-a-copy ", KV_LOG_ERROR, KVCTL_FAILED, "serve-ends reason=needs-restart"},
    {"copy-stays-out ", KV_LOG_ERROR, KVCTL_USAGE, "serve-ends reason=wrong-directory"},
};

typedef struct server {
    kv_options options;
    kv_policy policy;
    kvctl_purpose purpose; /* of a restore since the last start */
    kvctl_node_log log;
    sigset_t signals;
    _Atomic(const struct ending *) ending; /* NULL: none has happened */
} server;

static void on_event(void *user, int level, const char *message)
{
    server *s = user;

    if (level == KV_LOG_WARN && strstr(message, " step="))
        kvctl_node_log_write(level, kvctl_own_terms(message).text);
    else
        kvctl_node_log_write(level, message);
    for (const struct ending *e = ENDINGS; e < ENDINGS + sizeof ENDINGS / sizeof *e; e++)
        if (level == e->level && strncmp(message, e->event, strlen(e->event)) == 0) {
            atomic_store(&s->ending, e);
            kill(getpid(), SIGTERM);
        }
}

void kvctl_block_signals(sigset_t *signals)
{
    static const int OPTIONAL[] = {SIGINT, SIGHUP};

    sigemptyset(signals);
    sigaddset(signals, SIGTERM);
    for (size_t i = 0; i < sizeof OPTIONAL / sizeof *OPTIONAL; i++) {
        struct sigaction action;

        if (sigaction(OPTIONAL[i], NULL, &action) == 0 && action.sa_handler != SIG_IGN)
            sigaddset(signals, OPTIONAL[i]);
    }
    pthread_sigmask(SIG_BLOCK, signals, NULL);
    /* The node must outlive the reader of its log. */
    signal(SIGPIPE, SIG_IGN);
}

/* --- Options ------------------------------------------------------------------------------- */

static int read_numbers(const kvctl *ctl, server *s)
{
    kv_options *o = &s->options;
    uint64_t memory = 0, weight = 0;
    int code = kvctl_size(ctl, "memory", SIZE_MAX, &memory);

    if (code == KVCTL_OK)
        code = kvctl_size(ctl, "disk", UINT64_MAX, &o->disk);
    if (code == KVCTL_OK)
        code = kvctl_size(ctl, "write-rate", UINT64_MAX, &o->write_rate);
    if (code == KVCTL_OK)
        code = kvctl_size(ctl, "transfer-rate", UINT64_MAX, &o->transfer_rate);
    if (code == KVCTL_OK)
        code = kvctl_number(ctl, "weight", 1, UINT16_MAX, &weight);
    if (code == KVCTL_OK)
        code = kvctl_use_table_format(ctl, o);
    if (code == KVCTL_OK)
        code = kvctl_read_policy(ctl, &s->policy);
    o->memory = (size_t)memory;
    o->weight = (uint16_t)weight;
    o->policy = s->policy.ttl_ms || kvctl_policy_needs_cluster(&s->policy) ? &s->policy : NULL;
    return code;
}

static int read_start(const kvctl *ctl, server *s)
{
    kv_options *o = &s->options;
    bool restored = kvctl_value(ctl, "restored"), separate = kvctl_value(ctl, "new-cluster");
    bool lost = kvctl_value(ctl, "lost");

    if (restored + separate + lost > 1)
        return kvctl_usage(ctl, "--restored, --new-cluster and --lost exclude each other");
    s->purpose = kvctl_recorded_purpose(kvctl_value(ctl, "dir"));
    if (s->purpose == KVCTL_FOR_DRILL && separate)
        return kvctl_usage(ctl, "leave out --new-cluster: the directory was restored for a drill, "
                                "and is in a second cluster already");
    restored |= s->purpose == KVCTL_FOR_CLUSTER || s->purpose == KVCTL_FOR_DRILL;
    o->start = kvctl_value(ctl, "create") ? KV_CREATE : KV_JOIN;
    o->flags |= (restored ? (uint32_t)KV_RESTORED : 0) | (separate ? (uint32_t)KV_NEW_CLUSTER : 0);
    /* A mistyped directory must not become an empty node that counts as restored. */
    if (restored || separate || lost)
        o->flags |= KV_MUST_EXIST;
    return KVCTL_OK;
}

static bool has_other_seed(const kv_options *o)
{
    for (size_t i = 0; i < o->seed_count; i++)
        if (strcmp(o->seeds[i], o->advertise ? o->advertise : o->listen) != 0)
            return true;
    return false;
}

static int read_options(kvctl *ctl, server *s)
{
    const char *config = kvctl_value(ctl, "config"), *durability;
    kv_options *o = &s->options;
    int code = config ? kvctl_read_config(ctl, config) : KVCTL_OK;

    if (code != KVCTL_OK)
        return code;
    o->listen = kvctl_value(ctl, "listen");
    o->advertise = kvctl_value(ctl, "advertise");
    o->checkpoint_dir = kvctl_value(ctl, "checkpoint-dir");
    o->zone = kvctl_value(ctl, "zone");
    o->flags = kvctl_value(ctl, "log-requests") ? KV_LOG_REQUESTS : 0;
    o->log = on_event;
    o->user = s;
    if (!kvctl_value(ctl, "dir") || !o->listen)
        return kvctl_usage(ctl, "serve needs --dir and --listen");
    if (!kvctl_value(ctl, "key-file") && !kvctl_value(ctl, "tls-cert"))
        return kvctl_usage(ctl, "serve needs --key-file (see kvctl keygen) or certificates");
    durability = kvctl_value(ctl, "durability");
    if (durability && strcmp(durability, "os") == 0)
        o->durability = KV_OS;
    else if (durability && strcmp(durability, "disk") != 0)
        return kvctl_usage(ctl, "--durability is \"%s\", not disk or os", durability);
    code = read_start(ctl, s);
    if (code == KVCTL_OK)
        code = read_numbers(ctl, s);
    if (code == KVCTL_OK)
        code = kvctl_node_log_init(&s->log, ctl);
    if (code == KVCTL_OK)
        code = kvctl_use_seeds(ctl, o);
    if (code == KVCTL_OK && !kvctl_value(ctl, "store-key-file") && tool_key_variable())
        code = kvctl_add_value(ctl, "store-key-file", tool_key_variable());
    if (code == KVCTL_OK)
        code = kvctl_use_store_keys(ctl, o);
    if (code == KVCTL_OK && s->purpose == KVCTL_FOR_NODE)
        o->flags |= has_other_seed(o) ? KV_REJOIN : KV_RESTORED;
    return code == KVCTL_OK ? kvctl_use_credentials(ctl, o) : code;
}

static int open_node(kvctl *ctl, server *s)
{
    const char *dir = kvctl_value(ctl, "dir");

    return kvctl_check(kv_open(dir, &s->options, &ctl->store), "serve %s", dir);
}

/* --- Going on without a majority ----------------------------------------------------------- */

/** Finds the members of --lost, and waits until this node considers all of them dead. */
static int await_silence(kvctl *ctl, server *s, kvctl_members *members, uint64_t *nodes)
{
    uint64_t begin_ms = kvctl_now_ms();
    const char *name;

    for (size_t i = 0; (name = kvctl_value_at(ctl, "lost", i)) != NULL;) {
        const kv_member *m;
        int code = kvctl_list_members(ctl->store, members);

        if (code == KVCTL_OK)
            code = kvctl_find_member(members, name, KVCTL_ONLY_ONE, &m);
        if (code != KVCTL_OK)
            return code;
        if (kvctl_await_signal(&s->signals, 0) > 0)
            return kvctl_fail(KVCTL_FAILED, "stopped before any node was declared lost");
        if (m->state == KV_MEMBER_DEAD || m->state == KV_MEMBER_LOST)
            nodes[i++] = m->node;
        else if (kvctl_now_ms() - begin_ms < SILENCE_MS)
            kvctl_pause();
        else
            return kvctl_fail(KVCTL_FAILED, "%s is not lost: it is %s", name,
                              kvctl_state_name(m->state));
    }
    return KVCTL_OK;
}

/** Takes the second step of "Losing a majority" in kv_recovery(7). If a majority is left after
 *  all, it decides the losses, and the node stays in its cluster. */
static int go_on_without_lost(kvctl *ctl, server *s)
{
    uint64_t nodes[KVCTL_GIVEN_MAX] = {0}; /* ends with 0: not all options can be --lost */
    kvctl_members members = {0};
    bool decided = true;
    int code = await_silence(ctl, s, &members, nodes);

    for (size_t i = 0; code == KVCTL_OK && nodes[i]; i++) {
        int err = kv_ring_lose(ctl->store, nodes[i], NULL);

        if (err == KV_EUNAVAILABLE)
            decided = false;
        else
            code = kvctl_check(err, "declare node " KVCTL_ID " lost", nodes[i]);
    }
    if (code == KVCTL_OK && !decided) {
        s->options.flags |= KV_RESTORED;
        code = kvctl_close(ctl);
        if (code == KVCTL_OK)
            code = open_node(ctl, s);
    }
    free(members.at);
    return code;
}

/* --- The command --------------------------------------------------------------------------- */

static int serve(kvctl *ctl, server *s)
{
    const struct ending *ending;
    int number, code = open_node(ctl, s);

    if (code == KVCTL_OK && kvctl_value(ctl, "lost"))
        code = go_on_without_lost(ctl, s);
    kvctl_wipe_store_keys(ctl);
    if (code == KVCTL_OK)
        code = kvctl_forget_purpose(kvctl_value(ctl, "dir"), s->purpose);
    if (code != KVCTL_OK)
        return code;
    kvctl_node_log_write(KV_LOG_INFO, "serve-begins");
    kvctl_notify("READY=1");
    sigwait(&s->signals, &number);
    kvctl_notify("STOPPING=1");
    ending = atomic_load(&s->ending);
    code = kvctl_close(ctl);
    if (code != KVCTL_OK)
        return code;
    kvctl_node_log_write(ending ? ending->level : KV_LOG_INFO,
                         ending ? ending->last_line : "serve-ends reason=signal");
    return ending ? ending->code : KVCTL_OK;
}

/* Only a note: a missing disk for backups must not keep a node from serving. */
static void check_checkpoint_dir(const char *dir)
{
    if (dir && access(dir, W_OK | X_OK) != 0)
        kvctl_note("backups will fail: cannot write to %s: %s", dir, strerror(errno));
}

static int run(kvctl *ctl)
{
    server s = {.options = KV_OPTIONS_INIT, .policy = KV_POLICY_INIT};
    int closed, code = read_options(ctl, &s);

    if (code != KVCTL_OK)
        return code;
    signal(SIGHUP, SIG_IGN); /* a closed terminal or a rotation of logs must not end a node */
    kvctl_block_signals(&s.signals);
    code = kvctl_node_log_start(&s.log);
    if (code != KVCTL_OK)
        return code;
    check_checkpoint_dir(s.options.checkpoint_dir);
    code = serve(ctl, &s);
    /* The store logs through s, so the frame would close it too late. */
    closed = kvctl_close(ctl);
    kvctl_node_log_finish();
    return code != KVCTL_OK ? code : closed;
}

static const kvctl_option OPTIONS[] = {
    {"config", 'c', "FILE", "read further options from this JSON file"},
    {"dir", 'd', "DIR", "the directory of the node; it is created if it is missing"},
    {"listen", 'l', "HOST:PORT", "the address to listen at"},
    {"advertise", 0, "HOST:PORT", "the address that others connect to, if it is another one"},
    {"seeds", 's', "HOST:PORT,...", "other nodes, to join and to find them again"},
    {"create", 0, NULL, "create the cluster unless a seed knows one; on one node"},
    {"key-file", 0, "FILE", "the key of the cluster"},
    {"tls-ca", 0, "FILE", "instead of a key: the CA certificate,"},
    {"tls-cert", 0, "FILE", "the node's certificate,"},
    {"tls-key", 0, "FILE", "and its private key"},
    KVCTL_STORE_KEY_OPTION,
    KVCTL_POLICY_OPTIONS,
    {"zone", 0, "NAME", "the rack or site of a new node"},
    {"weight", 0, "N", "a new node's share of the data (100)"},
    {"memory", 0, "SIZE", "the memory budget (64M); a value may have an eighth of it"},
    {"disk", 0, "SIZE", "the limit for the node's files"},
    KVCTL_TABLE_FORMAT_OPTION,
    {"checkpoint-dir", 0, "DIR", "an existing directory for backups that clients ask for"},
    {"durability", 0, "disk|os", "os: do not sync each write (disk)"},
    {"write-rate", 0, "SIZE", "rate limit of flushes and compactions, per second"},
    {"transfer-rate", 0, "SIZE", "rate limit of rebalancing and repair, per second"},
    {"log-level", 0, "LEVEL", "error, warn, info or debug (info)"},
    {"log-requests", 0, NULL, "log each step of each request, with its key"},
    {"restored", 0, NULL, "once: DIR is a backup, and replaces its original node"},
    {"new-cluster", 0, NULL, "once: DIR is a backup, and forms a second cluster"},
    {"lost", 0, "NODE", "once, if a majority is lost: give up NODE; may be repeated"},
    {0},
};

const kvctl_command kvctl_serve_command = {
    .name = "serve",
    .summary = "run a node of a cluster",
    .options = OPTIONS,
    .help =
        "Runs a node until SIGTERM or SIGINT, or until it is removed from its cluster. It logs\n"
        "to the standard error. A new cluster serves when it has as many nodes as replicas.\n"
        "The same options are right for every later start, also after a lost disk, if each\n"
        "node has the others as seeds. Of the variables, only KVCTL_STORE_KEY_FILE counts.\n"
        "The policy is that of the default keyspace of a new cluster; kvctl policy changes it.\n"
        "--serializable is the mode of the whole cluster, for good: give it to every node.\n"
        "\n"
        "kvctl restore --help has the steps after the loss of one disk, of most, or of all.\n",
    .examples =
        "kvctl serve -d n1 -l 10.0.0.1:7000 --key-file cluster.key -s 10.0.0.2:7000 --create\n"
        "kvctl serve -d n2 -l 10.0.0.2:7000 --key-file cluster.key -s 10.0.0.1:7000\n"
        "kvctl serve --config /etc/kvctl/node.json\n",
    .run = run,
};
