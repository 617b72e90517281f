/*
 * kvctl lock: runs a command while it holds a lock in a cluster.
 *
 * 1. The lock is a key that expires. Its value names the holder, and no two runs have the same. So
 *    after an uncertain write, the value in the next conflict tells whether this run has the lock.
 * 2. Each write needs the key to be absent, or the context of a version with this run's value.
 * 3. The token comes from a counter, between taking the lock and a renewal. So it is greater than
 *    those of all earlier holders, and less than those of all later ones.
 * 4. The lock is safe for its time to live less CLOCKS_MS, from the start of the last put that has
 *    succeeded. That is the deadline of the job (lock_job.h).
 *
 * The functions of the first section return codes of libkv.
 */
#include "lock_job.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/wait.h>
#include <unistd.h>

#define TTL_MS         30000u
#define TTL_MIN_MS     3000u
#define CLOCKS_MS      2000 /* a value can expire this much early: kv_consistency(7) */
#define RENEW_MAX_MS   1000 /* a renewal also finds out that the lock was deleted */
#define GRACE_MAX_MS   10000
#define PAUSE_MS       200 /* of a waiter, between attempts and between checks for a signal */
#define NAME_BYTES_MAX 1024
#define TOKEN_SUFFIX   ".fencing-token"
#define BY_SIGNAL      128 /* plus its number is the exit code, as in sh */

typedef struct lock {
    kv *db;
    kv_slice name;
    char holder[128]; /* the value of this run */
    uint64_t ttl_ms, busy_code;
    int64_t renew_ms, grace_ms, wait_ms;
    kv_result result; /* of the last write */
    char *context;    /* of the last version that was seen with this run's value */
    size_t context_len;
    bool may_hold;
    int64_t token, deadline_ms;
    int signal; /* that has ended the wait or the command; 0: none */
    lock_job job;
} lock;

/* --- The key ------------------------------------------------------------------------------- */

static bool shows_own_value(const lock *l)
{
    const kv_value *v = l->result.values;

    return l->result.count == 1 && v->len == strlen(l->holder) &&
           memcmp(v->data, l->holder, v->len) == 0;
}

enum step { TAKE, RENEW, RELEASE };

static int write_once(lock *l, enum step step)
{
    int64_t began_ms = lock_now_ms();
    kv_op op = KV_OP_INIT;
    int err;

    op.flags = KV_RETURN_CURRENT;
    if (step == TAKE) {
        op.condition = KV_IF_ABSENT;
    } else {
        op.flags |= KV_REQUIRE_CONTEXT;
        op.context = (kv_slice){l->context, l->context_len};
    }
    if (step == RELEASE) {
        err = kv_delete(l->db, l->name.data, l->name.len, &op, &l->result);
    } else {
        op.ttl_ms = l->ttl_ms;
        err =
            kv_put(l->db, l->name.data, l->name.len, l->holder, strlen(l->holder), &op, &l->result);
    }
    if (err != KV_OK && err != KV_ECONFLICT)
        return err;
    l->may_hold = err == KV_OK ? step != RELEASE : shows_own_value(l);
    if (l->may_hold) {
        free(l->context);
        l->context_len = l->result.context.len;
        l->context = kvctl_copy(l->result.context.data, l->context_len);
    }
    if (err == KV_OK)
        l->deadline_ms = began_ms + (int64_t)l->ttl_ms - CLOCKS_MS;
    return err;
}

/** KV_ECONFLICT: this run does not have the lock. Repeats the write once for each uncertain put
 *  that has taken effect (1). */
static int write_lock(lock *l, enum step step)
{
    int err = write_once(l, step);

    while (err == KV_ECONFLICT && l->may_hold)
        err = write_once(l, step == TAKE ? RENEW : step);
    return err;
}

static int draw_token(lock *l)
{
    char key[NAME_BYTES_MAX + sizeof TOKEN_SUFFIX];
    kv_op op = KV_OP_INIT;
    int err;

    memcpy(key, l->name.data, l->name.len);
    memcpy(key + l->name.len, TOKEN_SUFFIX, sizeof TOKEN_SUFFIX);
    op.ttl_ms = KV_TTL_NONE;
    err = kv_add(l->db, key, l->name.len + strlen(TOKEN_SUFFIX), 1, &op, &l->result);
    l->token = l->result.sum;
    return err;
}

static int take(lock *l)
{
    int err = write_lock(l, TAKE);

    if (err == KV_OK)
        err = draw_token(l);
    return err == KV_OK ? write_lock(l, RENEW) : err;
}

/* --- Waiting ------------------------------------------------------------------------------- */

static bool may_wait(lock *l, int64_t until_ms, int64_t pause_ms)
{
    if (!l->signal)
        l->signal = lock_job_await_signal(&l->job, pause_ms);
    return !l->signal && lock_now_ms() < until_ms;
}

/** Returns true when the lock may be free, or false if the wait is over. */
static bool await_release(lock *l, int64_t until_ms)
{
    kv_watch_options options = KV_WATCH_OPTIONS_INIT;
    kv_result r = KV_RESULT_INIT;
    kv_watch *watch = NULL;
    bool held = false;
    int err;

    options.key = l->name;
    err = kv_watch_open(l->db, &options, &watch);
    while ((err == KV_OK || err == KV_ENOTFOUND) && may_wait(l, until_ms, 0)) {
        err = kv_watch_next(watch, PAUSE_MS, &r);
        if (err == KV_OK && r.event != KV_EVENT_CURRENT)
            held = r.event == KV_EVENT_VALUE;
        if (err == KV_OK && !held)
            break;
    }
    kv_watch_close(watch);
    kv_result_free(&r);
    return may_wait(l, until_ms, err == KV_OK || err == KV_ENOTFOUND ? 0 : PAUSE_MS);
}

/** Says why take() has failed, and returns the exit code for that. */
static int report(const lock *l, int err)
{
    const kv_value *v = l->result.count ? l->result.values : NULL;
    int code;

    if (err == KV_ENOTSUP)
        return kvctl_fail(KVCTL_FAILED, "a lock needs a strong keyspace: create one with \"kvctl "
                                        "keyspaces create locks --strong\", and add \"-k locks\"");
    if (err == KV_ECONFLICT && v)
        return kvctl_fail(KVCTL_CONFLICT, "the lock is held by \"%.*s\"%s",
                          (int)(v->len < sizeof l->holder ? v->len : sizeof l->holder),
                          v->len ? (const char *)v->data : "",
                          v->expires_ms ? "" : ", and does not expire");
    code =
        kvctl_check(err, err == KV_ERANGE ? "add to the key NAME" TOKEN_SUFFIX : "take the lock");
    return code == KVCTL_UNCERTAIN ? KVCTL_UNAVAILABLE : code; /* the command has not run */
}

static int acquire(lock *l)
{
    int64_t until_ms = lock_now_ms() + l->wait_ms;
    int err, reported = KV_OK, code = KVCTL_OK;

    while ((err = take(l)) != KV_OK) {
        if (err != reported)
            code = report(l, err);
        if ((code != KVCTL_CONFLICT && code != KVCTL_UNAVAILABLE) || l->wait_ms == 0)
            return code;
        if (reported == KV_OK)
            kvctl_note("waiting for the lock");
        reported = err;
        if (!(err == KV_ECONFLICT ? await_release(l, until_ms) : may_wait(l, until_ms, PAUSE_MS)))
            return kvctl_fail(code, "gave up waiting; the command was not run");
    }
    if (!may_wait(l, l->deadline_ms - l->grace_ms, 0))
        return kvctl_fail(KVCTL_UNAVAILABLE, "%s; the command was not run",
                          l->signal ? "interrupted" : "the cluster is too slow for this --ttl");
    return KVCTL_OK;
}

/* --- Holding ------------------------------------------------------------------------------- */

/** Runs the job to its end, and renews the lock meanwhile. */
static void hold(lock *l)
{
    int last = KV_OK;

    lock_job_start(&l->job, l->token, l->deadline_ms);
    while (!lock_job_await_end(&l->job, lock_now_ms() + l->renew_ms)) {
        /* A revoked job may take a while to end, so the renewals go on if they can. */
        int err = l->may_hold ? write_lock(l, RENEW) : KV_ECONFLICT;

        if (err == KV_OK)
            lock_job_extend(&l->job, l->deadline_ms);
        else if (err == KV_ECONFLICT || err == KV_ENOENT)
            lock_job_revoke(&l->job);
        if (err != KV_ECONFLICT && last == KV_OK)
            kvctl_check(err, "renew the lock");
        last = err;
    }
    l->signal = WIFSIGNALED(l->job.status) ? WTERMSIG(l->job.status) : 0;
}

/** Releases the lock, and returns the exit code of the run. code: KVCTL_OK if the job has run. */
static int finish(lock *l, int code)
{
    int err = l->may_hold ? write_lock(l, RELEASE) : KV_ECONFLICT;

    if (err != KV_ECONFLICT)
        kvctl_check(err, "release the lock, which will expire");
    if (code == KVCTL_OK && (l->job.revoked || err == KV_ECONFLICT))
        return kvctl_fail(KVCTL_LOCK_LOST, "the lock was lost while the command ran: %s",
                          err == KV_ECONFLICT ? "it has expired, or was deleted or replaced"
                                              : "it was not renewed in time");
    if (l->signal)
        return BY_SIGNAL + l->signal;
    if (code == KVCTL_OK)
        return WEXITSTATUS(l->job.status);
    return code == KVCTL_CONFLICT ? (int)l->busy_code : code;
}

/** After Ctrl-C, a shell ends its script only if the signal has ended the program. */
static void end_by_interrupt(void)
{
    sigset_t set;

    sigemptyset(&set);
    sigaddset(&set, SIGINT);
    pthread_sigmask(SIG_UNBLOCK, &set, NULL);
    raise(SIGINT);
}

/* --- The command --------------------------------------------------------------------------- */

static int read_options(const kvctl *ctl, lock *l)
{
    uint64_t wait_ms = kvctl_value(ctl, "no-wait") ? 0 : KV_TTL_MAX;
    int code = kvctl_argument_bytes(ctl, ctl->arguments[0], &l->name);
    int64_t safe_ms;

    if (code == KVCTL_OK && (l->name.len == 0 || l->name.len > NAME_BYTES_MAX))
        code = kvctl_usage(ctl, "the name of a lock has 1 to %d bytes", NAME_BYTES_MAX);
    if (code == KVCTL_OK && wait_ms == 0 && kvctl_value(ctl, "wait"))
        code = kvctl_usage(ctl, "--wait and --no-wait exclude each other");
    if (code == KVCTL_OK)
        code = kvctl_duration(ctl, "wait", KV_TTL_MAX, &wait_ms);
    if (code == KVCTL_OK)
        code = kvctl_number(ctl, "busy-code", 0, UINT8_MAX, &l->busy_code);
    if (code == KVCTL_OK)
        code = kvctl_duration(ctl, "ttl", KV_TTL_MAX, &l->ttl_ms);
    if (code == KVCTL_OK && l->ttl_ms < TTL_MIN_MS)
        code = kvctl_usage(ctl, "--ttl is at least %us, because clocks differ", TTL_MIN_MS / 1000);
    safe_ms = (int64_t)l->ttl_ms - CLOCKS_MS;
    l->renew_ms = safe_ms / 8 < RENEW_MAX_MS ? safe_ms / 8 : RENEW_MAX_MS;
    l->grace_ms = safe_ms / 4 < GRACE_MAX_MS ? safe_ms / 4 : GRACE_MAX_MS;
    l->wait_ms = (int64_t)wait_ms;
    return code;
}

static int name_holder(lock *l)
{
    char host[72] = "";
    uint64_t unique;

    if (getentropy(&unique, sizeof unique) != 0)
        return kvctl_fail_system("get", "random bytes");
    gethostname(host, sizeof host - 1);
    snprintf(l->holder, sizeof l->holder, "%s pid %ld run %016" PRIx64, host, (long)getpid(),
             unique);
    return KVCTL_OK;
}

static int run(kvctl *ctl)
{
    lock l = {.ttl_ms = TTL_MS, .busy_code = KVCTL_CONFLICT, .result = KV_RESULT_INIT};
    int code = read_options(ctl, &l);

    if (code == KVCTL_OK)
        code = name_holder(&l);
    if (code != KVCTL_OK)
        return code;
    code = lock_job_open(&l.job, ctl->program, l.grace_ms);
    if (code == KVCTL_OK)
        code = kvctl_open(ctl, KVCTL_WRITE, &l.db);
    lock_job_block_signals(&l.job);
    if (code == KVCTL_OK)
        code = acquire(&l);
    if (code == KVCTL_OK)
        hold(&l);
    lock_job_close(&l.job);
    code = finish(&l, code);
    kv_result_free(&l.result);
    free(l.context);
    if (l.signal == SIGINT && code != KVCTL_LOCK_LOST && kvctl_close(ctl) == KVCTL_OK)
        end_by_interrupt();
    return code;
}

static const kvctl_option OPTIONS[] = {
    {"ttl", 0, "DURATION", "the lock expires this long after its last renewal (30s)"},
    {"wait", 'w', "DURATION", "wait at most this long for the lock"},
    {"no-wait", 'n', NULL, "do not wait for it"},
    {"busy-code", 0, "NUMBER", "the exit code if another holder keeps it (6)"},
    KVCTL_ESCAPED_OPTION,
    {0},
};

const kvctl_command kvctl_lock_command = {
    .name = "lock",
    .summary = "run a command while holding a lock in a cluster",
    .arguments = "NAME -- COMMAND [ARGUMENT]...",
    .min_arguments = 1,
    .max_arguments = 1,
    .takes_program = true,
    .shared = KVCTL_CLUSTER | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help =
        "Waits for the lock NAME, and runs COMMAND. The lock is a key, which in a sharded cluster\n"
        "needs a strong keyspace. Renews the lock until the command's process group has ended,\n"
        "and releases it. A process that leaves the group, such as a daemon, is not covered.\n"
        "Signals are passed on. The exit code is that of the command.\n"
        "\nIf the lock is lost, or is about to expire, the command gets SIGTERM and then\n"
        "SIGKILL, and the exit code is 9. A paused machine can still act too late. So each\n"
        "holder gets a greater fencing token in KVCTL_LOCK_TOKEN, for the resource. The key\n"
        "NAME" TOKEN_SUFFIX " has the last token. Deleting that key resets the tokens.\n",
    .examples = "kvctl keyspaces create locks --strong\n"
                "kvctl lock -k locks schema -- ./migrate --all\n"
                "kvctl lock -k locks --no-wait printer -- sh -c './print $KVCTL_LOCK_TOKEN'\n",
    .run = run,
};
