/*
 * The calls of rows: their expected codes, the record of which were made, and the event loop that
 * waits for submitted requests. See guest.h.
 */
#include "integration/guest/guest.h"

#include <ctype.h>
#include <poll.h>
#include <stdlib.h>
#include <time.h>

#define USES_MAX  1024u /* more than the places at which rows make calls */
#define NS_PER_MS ((int64_t)KVI_MS_NS)

guest_run guest;

/* --- Which calls were made ------------------------------------------------------------------ */

static const char *_Atomic uses[USES_MAX];

void guest_note_use(const char *text)
{
    for (uintptr_t at = (uintptr_t)text;; at++) {
        const char *found = NULL;

        if (atomic_compare_exchange_strong(&uses[at % USES_MAX], &found, text) || found == text)
            return;
    }
}

static size_t name_len(const char *text)
{
    size_t len = 0;

    while (isalnum((unsigned char)text[len]) || text[len] == '_')
        len++;
    return len;
}

static void require_use(const char *name)
{
    size_t len = name_len(name);

    for (size_t i = 0; i < USES_MAX; i++)
        if (uses[i] && name_len(uses[i]) == len && memcmp(uses[i], name, len) == 0)
            return;
    guest_violation("no row has used %.*s", (int)len, name);
}

void guest_check_uses(void)
{
    FILE *header = fopen("include/kv.h", "r");
    unsigned calls = 0, kinds = 0;
    char line[256];

    while (header && fgets(line, sizeof line, header)) {
        const char *name = strchr(line, '(');

        if (strncmp(line, "KV_API ", 7) == 0 && name) {
            while (name_len(name - 1) > 0)
                name--;
            require_use(name);
            calls++;
        } else if (strncmp(line, "    KV_REQUEST_", 15) == 0) {
            require_use(line + 4);
            kinds++;
        }
    }
    if (calls == 0 || kinds == 0)
        guest_violation("cannot read the calls and requests of include/kv.h");
    if (header)
        (void)fclose(header);
}

/* --- Blocking calls ------------------------------------------------------------------------- */

void guest_enter(guest_actor *a)
{
    guest.shared->in_call[a->number] = true;
}

int guest_leave(guest_actor *a, const char *call, int err, int expected, int other)
{
    guest.shared->in_call[a->number] = false;
    guest.shared->progress++;
    guest_note_use(call);
    if (err != expected && err != other)
        guest_violation("%.*s: %s (%s)", (int)name_len(call), call, kv_strerror(err),
                        err ? kv_error_detail() : "it should have failed");
    return err;
}

/* --- The event loop ------------------------------------------------------------------------- */

static bool steps(const guest_actor *a)
{
    return a->number == 0 && (guest.mode != GUEST_THREADED || guest.late) && guest.db;
}

static void step(void)
{
    uint64_t begin = guest_clock_ns(CLOCK_THREAD_CPUTIME_ID);
    int err;

    guest.shared->in_step = true;
    err = kv_step(guest.db, GUEST_STEP_NS);
    guest.shared->in_step = false;
    guest_note_step(guest_clock_ns(CLOCK_THREAD_CPUTIME_ID) - begin);
    if (err)
        guest_violation("kv_step: %s", kv_error_detail());
}

/* Sleeps as the example of kv_step(3) does. Returns whether fd is readable. */
static bool sleep_in_loop(int fd, int ms)
{
    struct pollfd fds[2] = {{fd, POLLIN, 0}, {-1, POLLIN, 0}};

    if (steps(&guest.actors[0])) {
        int64_t due = kv_next_deadline(guest.db);

        fds[1].fd = kv_pollfd(guest.db);
        if (due >= 0 && (ms < 0 || due / NS_PER_MS < ms))
            ms = (int)((due + NS_PER_MS - 1) / NS_PER_MS);
    }
    return poll(fds, 2, ms) > 0 && fds[0].revents;
}

void guest_await_fd(int fd, int ms)
{
    uint64_t end = guest_clock_ns(CLOCK_MONOTONIC) / NS_PER_MS + (uint64_t)ms, now = 0;

    do {
        if (steps(&guest.actors[0]))
            step();
        now = guest_clock_ns(CLOCK_MONOTONIC) / NS_PER_MS;
    } while ((ms < 0 || now < end) && !sleep_in_loop(fd, ms < 0 ? -1 : (int)(end - now)));
}

/* --- Submitted requests --------------------------------------------------------------------- */

static void on_done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    guest_actor *a = user;
    kv_entry entry = KV_ENTRY_INIT;

    (void)ticket;
    if (err != KV_OK && err != a->allowed)
        guest_violation("a request: %s (%s)", kv_strerror(err), kv_error_detail());
    if (kv_result_entry(result, 0, &entry) == KV_OK)
        guest_note_use("kv_result_entry");
    guest.shared->progress++;
    a->pending--;
    (void)sem_post(&a->answered);
}

/* Begins the requests by a step without a budget, and then makes blocking calls about as long as
 * they need. The first one is a write, which in a standalone store has to follow them. */
static void be_late(guest_actor *a)
{
    unsigned pending = a->pending;

    MUST(kv_step(guest.db, 0));
    MUST(kv_delete(guest.db, "late", 4, NULL, NULL));
    for (unsigned i = 0; i < pending; i++)
        MAY(KV_ENOTFOUND, kv_get(guest.db, "late", 4, NULL, NULL));
}

static void await_at_most(guest_actor *a, unsigned pending)
{
    while (a->pending > pending) {
        if (!steps(a)) {
            (void)sem_wait(&a->answered);
            continue;
        }
        step();
        if (a->pending > pending)
            (void)sleep_in_loop(-1, -1);
    }
    while (sem_trywait(&a->answered) == 0)
        continue;
}

void guest_await(guest_actor *a)
{
    if (guest.late && a->pending > 1)
        be_late(a);
    await_at_most(a, 0);
}

int guest_submit(guest_actor *a, kv *db, const kv_request *request, uint64_t *ticket)
{
    for (;;) {
        unsigned earlier = a->pending++;
        int err;

        if (steps(a))
            guest.shared->in_step = true;
        guest_enter(a);
        err = kv_submit(db, request, on_done, a, ticket);
        if (steps(a))
            guest.shared->in_step = false;
        (void)guest_leave(a, "kv_submit", err, KV_OK,
                          err == KV_EBUSY && earlier ? err : a->allowed);
        if (err != KV_OK)
            a->pending--;
        if (err != KV_EBUSY || earlier == 0)
            return err;
        await_at_most(a, earlier - 1);
    }
}
