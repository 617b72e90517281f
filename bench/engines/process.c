/*
 * The parent sends rows over a socket, and the process sends outcomes back. Both run the same
 * program, so structs are sent as they are.
 */
#include "engines/process.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/child_call.h"
#include "common/interrupts.h"
#include "common/memory_limit.h"
#include "common/socket_io.h"
#include "engines/crash.h"
#include "engines/data_rows.h"
#include "engines/expiring.h"

#define INTERRUPT_CHECK_MS 1000

typedef struct filling {
    engine_store store;
    const engine_amount *amount;
} filling;

static bool fill(void *memory)
{
    filling *f = memory;
    return engine_rows_fill(&f->store, f->amount) && engine_store_close(&f->store);
}

/** Fills the store in a separate process that then ends. So the memory used for filling does not
 *  count against this process's limit, and an engine whose threads do not survive a fork has never
 *  run in this process. */
static bool fill_elsewhere(engine_store *s, const engine_amount *e)
{
    filling f = {*s, e};
    bool ok = child_call(fill, &f, sizeof f);
    *s = f.store;
    return ok;
}

/** Limits the memory of this process before its first row. */
static bool confine(engine_store *s, const engine_amount *e, engine_row first)
{
    if (engine_is_fill(first.kind))
        return engine_store_confine(s, e->confined);
    return fill_elsewhere(s, e) && engine_store_confine(s, e->confined) && engine_store_open(s);
}

static bool run_row(engine_store *s, const engine_amount *e, engine_row row, engine_outcome *out)
{
    if (e->data != NULL)
        return engine_data_row_run(s, e, row, out);
    if (row.kind == ENGINE_EXPIRE)
        return engine_expiring_run(s, e, out);
    return row.kind == ENGINE_RECOVER ? engine_crash_run(s, e, out)
                                      : engine_row_run(s, e, row, out);
}

/** Runs rows until the parent closes the channel. After a failure no more rows are run; the parent
 *  is informed and closes the channel. */
static bool serve(int channel, engine_store *s, const engine_amount *e)
{
    static engine_outcome out;
    engine_row row;
    bool ok = true;
    while (transfer_receive(channel, &row, sizeof row)) {
        /* Confining may fill the store, so it waits until no other engine is being measured. */
        if (e->confined > 0 && !s->confined)
            ok = ok && confine(s, e, row);
        ok = ok && run_row(s, e, row, &out);
        out.ok = ok;
        if (!transfer_send(channel, &out, sizeof out))
            break;
    }
    return engine_store_drop(s) && ok;
}

bool engine_process_start(engine_process *p, const engine_store *store, const engine_amount *e,
                          const engine_process *others, size_t count)
{
    int ends[2];
    fflush(stdout);
    if (socketpair(AF_UNIX, SOCK_STREAM, 0, ends) != 0) {
        perror("kv_bench: socketpair");
        return false;
    }
    pid_t pid = fork();
    if (pid == 0) {
        static engine_store own;
        own = *store;
        close(ends[0]);
        for (size_t i = 0; i < count; i++)
            if (others[i].pid != 0)
                close(others[i].channel);
        _exit(serve(ends[1], &own, e) ? 0 : 1);
    }
    close(ends[1]);
    if (pid < 0) {
        perror("kv_bench: fork");
        close(ends[0]);
        return false;
    }
    *p = (engine_process){pid, ends[0]};
    return true;
}

/** Waits for the outcome of a row, which may take minutes. If the user has interrupted this process
 *  only, passes the interrupt on. */
static void wait_for_outcome(const engine_process *p)
{
    struct pollfd ready = {.fd = p->channel, .events = POLLIN};
    for (;;) {
        int n = poll(&ready, 1, INTERRUPT_CHECK_MS);
        if (n > 0 || (n < 0 && errno != EINTR))
            return;
        if (interrupts_pending())
            kill(p->pid, SIGTERM);
    }
}

bool engine_process_run(const engine_process *p, engine_row row, engine_outcome *out)
{
    bool sent = transfer_send(p->channel, &row, sizeof row);
    if (sent)
        wait_for_outcome(p);
    if (sent && transfer_receive(p->channel, out, sizeof *out))
        return out->ok;
    fprintf(stderr, "kv_bench: the process of an engine has exited\n");
    return false;
}

bool engine_process_stop(engine_process *p)
{
    int status;
    if (p->pid == 0)
        return true;
    close(p->channel);
    while (waitpid(p->pid, &status, 0) < 0)
        if (errno != EINTR)
            return false;
    memory_limit_remove(p->pid);
    p->pid = 0;
    return WIFEXITED(status) && WEXITSTATUS(status) == 0;
}
