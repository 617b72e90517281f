/*
 * Tests of the checker of client histories: correct histories, and histories with one error that it
 * must report.
 *
 * Unless a test says otherwise: n is 3, r and w are 2, all requests use key 0, and they follow each
 * other at intervals of a second.
 */
#include <criterion/criterion.h>
#include <string.h>

#include "integration/processes/history.h"

#define NODES 3u

static client_history *history(enum history_class class)
{
    client_history *h = history_new(NODES, 3, 2, 1000);

    h->classes[0] = h->classes[1] = class;
    return h;
}

static history_op *add(client_history *h, uint8_t call, int err)
{
    history_op *op = history_begin(h, call, 0, 0, 1000u * (h->count + 1u));

    op->end_ms = op->begin_ms + 10;
    op->timeout_ms = 1000;
    op->err = err;
    op->r = op->w = 2;
    op->primaries_only = true;
    if (call != KV_REQUEST_GET && err == KV_OK)
        op->acks = op->primaries = 2;
    return op;
}

/** Adds a write whose context has seen these writes; 0: none. */
static uint32_t writes(client_history *h, uint8_t call, int err, uint32_t first, uint32_t second)
{
    history_op *op = add(h, call, err);

    op->has_context = true;
    if (first)
        history_set_add(&op->seen, first);
    if (second)
        history_set_add(&op->seen, second);
    return op->id;
}

static uint32_t puts_value(client_history *h, uint32_t first)
{
    return writes(h, KV_REQUEST_PUT, KV_OK, first, 0);
}

static void gets(client_history *h, uint32_t first, uint32_t second)
{
    history_op *op = add(h, KV_REQUEST_GET, second ? KV_ESIBLINGS : first ? KV_OK : KV_ENOTFOUND);

    if (first)
        history_set_add(&op->shown, first);
    if (second)
        history_set_add(&op->shown, second);
}

/** Gives all nodes these final values. */
static void ends(client_history *h, uint32_t first, uint32_t second)
{
    for (unsigned node = 0; node < NODES; node++) {
        if (first)
            history_set_add(&h->final[node][0], first);
        if (second)
            history_set_add(&h->final[node][0], second);
    }
}

/** Requires that the checker reports this violation. NULL: none. */
static void says(client_history *h, const char *what)
{
    unsigned violations = history_judge(h);

    if (what)
        cr_assert(violations > 0 && strncmp(h->why, what, strlen(what)) == 0,
                  "%u violations, \"%s\" instead of %s", violations, h->why, what);
    else
        cr_assert(violations == 0, "%s", h->why);
    history_free(h);
}

Test(process_history, correct_history_has_no_violation)
{
    client_history *h = history(HISTORY_CONTEXTS);
    uint32_t a, b, c, lost, d;

    gets(h, 0, 0);
    a = puts_value(h, 0);
    b = puts_value(h, 0); /* concurrent with a */
    gets(h, a, b);
    lost = writes(h, KV_REQUEST_PUT, KV_EUNAVAILABLE, a, b);
    c = writes(h, KV_REQUEST_PUT, KV_OK, a, b);
    gets(h, c, 0);
    d = writes(h, KV_REQUEST_PUT, HISTORY_UNKNOWN, c, 0);
    gets(h, d, 0); /* so the write took effect */
    (void)writes(h, KV_REQUEST_DELETE, KV_OK, d, 0);
    gets(h, 0, 0);
    a = puts_value(h, 0);
    ends(h, a, 0);
    cr_assert(lost != 0);
    says(h, NULL);
}

Test(process_history, a_write_that_is_lost)
{
    client_history *h = history(HISTORY_CONTEXTS);

    (void)puts_value(h, 0);
    says(h, "durable");
}

Test(process_history, write_replaced_by_a_lost_write)
{
    client_history *h = history(HISTORY_CONTEXTS);
    uint32_t a = puts_value(h, 0);

    (void)writes(h, KV_REQUEST_PUT, KV_EUNCERTAIN, a, 0);
    says(h, "durable");
}

Test(process_history, a_write_that_a_refused_one_replaced)
{
    client_history *h = history(HISTORY_CONTEXTS);
    uint32_t a = puts_value(h, 0);

    (void)writes(h, KV_REQUEST_DELETE, KV_EUNAVAILABLE, a, 0);
    says(h, "durable");
}

Test(process_history, a_sibling_that_was_dropped)
{
    client_history *h = history(HISTORY_CONTEXTS);
    uint32_t a = puts_value(h, 0), b = puts_value(h, a);

    (void)puts_value(h, a);
    ends(h, b, 0);
    says(h, "durable");
}

Test(process_history, a_refused_write_that_is_there)
{
    client_history *h = history(HISTORY_CONTEXTS);
    uint32_t a = writes(h, KV_REQUEST_PUT, KV_EUNAVAILABLE, 0, 0);

    ends(h, a, 0);
    says(h, "refusal");
    h = history(HISTORY_CONTEXTS);
    gets(h, writes(h, KV_REQUEST_PUT, KV_ECANCELED, 0, 0), 0);
    says(h, "refusal");
}

Test(process_history, an_uncertain_write_may_be_there_or_not)
{
    client_history *h = history(HISTORY_CONTEXTS);

    (void)writes(h, KV_REQUEST_PUT, KV_EUNCERTAIN, 0, 0);
    ends(h, writes(h, KV_REQUEST_PUT, HISTORY_UNKNOWN, 0, 0), 0);
    says(h, NULL);
}

Test(process_history, a_receipt_that_is_too_small)
{
    client_history *h = history(HISTORY_CONTEXTS);
    uint32_t a = puts_value(h, 0);

    history_op_of(h, a)->acks = history_op_of(h, a)->primaries = 1;
    ends(h, a, 0);
    says(h, "acks");
    h = history(HISTORY_CONTEXTS);
    a = puts_value(h, 0);
    /* This write had a fallback replica, so it does not count for gets from primaries only. */
    history_op_of(h, a)->fallbacks = 1;
    ends(h, a, 0);
    says(h, "refusal");
}

Test(process_history, deleted_value_that_returns)
{
    client_history *h = history(HISTORY_CONTEXTS);
    uint32_t a = puts_value(h, 0);

    (void)writes(h, KV_REQUEST_DELETE, KV_OK, a, 0);
    ends(h, a, 0);
    says(h, "replaced");
}

Test(process_history, replaced_value_that_is_returned)
{
    client_history *h = history(HISTORY_CONTEXTS);
    uint32_t a = puts_value(h, 0), b = puts_value(h, a);

    gets(h, a, b);
    ends(h, b, 0);
    says(h, "replaced");
}

Test(process_history, get_that_misses_an_earlier_write)
{
    client_history *h = history(HISTORY_CONTEXTS);
    uint32_t a = puts_value(h, 0);

    gets(h, 0, 0);
    ends(h, a, 0);
    says(h, "seen");
}

Test(process_history, get_that_may_miss_a_write)
{
    client_history *h = history(HISTORY_CONTEXTS);
    uint32_t a = puts_value(h, 0);
    history_op *op = add(h, KV_REQUEST_GET, KV_ENOTFOUND);

    op->r = 1;
    op = add(h, KV_REQUEST_GET, KV_ENOTFOUND);
    op->primaries_only = false;
    op = add(h, KV_REQUEST_GET, KV_ENOTFOUND);
    op->begin_ms = history_op_of(h, a)->end_ms; /* concurrent */
    op->end_ms = op->begin_ms + 1;
    ends(h, a, 0);
    says(h, NULL);
}

Test(process_history, nodes_that_do_not_agree)
{
    client_history *h = history(HISTORY_CONTEXTS);
    uint32_t a = puts_value(h, 0);

    ends(h, a, 0);
    h->final[2][0].count = 0;
    says(h, "equal");
}

Test(process_history, a_request_that_took_too_long)
{
    client_history *h = history(HISTORY_CONTEXTS);
    history_op *op = add(h, KV_REQUEST_GET, KV_EUNAVAILABLE);

    op->end_ms = op->begin_ms + 3001;
    says(h, "live");
    h = history(HISTORY_CONTEXTS);
    op = add(h, KV_REQUEST_GET, KV_EUNAVAILABLE);
    op->end_ms = op->begin_ms + 3001;
    op->disturbed = true;
    says(h, NULL);
    h = history(HISTORY_CONTEXTS);
    (void)add(h, KV_REQUEST_GET, HISTORY_UNENDED);
    says(h, "live");
}

Test(process_history, values_that_no_client_wrote)
{
    client_history *h = history(HISTORY_CONTEXTS);
    history_set set = {.count = 0};
    char text[64];

    history_text(history_op_of(h, puts_value(h, 0)), text, sizeof text);
    history_show(h, &set, 0, text, true);
    cr_assert(h->violations == 0 && set.count == 1 && set.ids[0] == 1);
    history_show(h, &set, 0, text, false); /* damaged */
    cr_assert(h->violations == 1);
    history_show(h, &set, 1, text, true); /* of another key */
    cr_assert(h->violations == 2);
    history_show(h, &set, 0, "write 7 of key 0", true); /* no such write exists */
    cr_assert(h->violations == 3);
    history_show(h, &set, 0, "", true);
    cr_assert(h->violations == 4);
    gets(h, 0, 0); /* write 2 is not a put */
    history_show(h, &set, 0, "write 2 of key 0", true);
    cr_assert(h->violations == 5 && set.count == 1);
    history_free(h);
}

/* --- without contexts ------------------------------------------------------------------------- */

static history_op *blind(client_history *h, uint8_t call, int err)
{
    return add(h, call, err);
}

Test(process_history, blind_writes)
{
    client_history *h = history(HISTORY_BLIND);
    history_op *first = blind(h, KV_REQUEST_PUT, KV_OK);

    (void)first;
    (void)blind(h, KV_REQUEST_PUT, KV_OK);
    ends(h, 2, 0); /* the second may have replaced the first */
    says(h, NULL);
    h = history(HISTORY_BLIND);
    (void)blind(h, KV_REQUEST_PUT, KV_OK);
    (void)blind(h, KV_REQUEST_PUT, KV_OK);
    ends(h, 1, 0); /* the first had ended when the second began */
    says(h, "durable");
}

Test(process_history, blind_delete_and_the_values_it_read)
{
    client_history *h = history(HISTORY_BLIND);

    (void)blind(h, KV_REQUEST_PUT, KV_OK);
    (void)blind(h, KV_REQUEST_DELETE, KV_OK);
    gets(h, 0, 0);
    says(h, NULL);
    h = history(HISTORY_BLIND);
    (void)blind(h, KV_REQUEST_PUT, KV_OK);
    (void)blind(h, KV_REQUEST_DELETE, KV_OK);
    ends(h, 1, 0);
    says(h, "replaced");
    h = history(HISTORY_BLIND);
    (void)blind(h, KV_REQUEST_PUT, KV_OK);
    (void)blind(h, KV_REQUEST_DELETE, KV_OK);
    /* The two writes are concurrent, so the second may not have seen the first. */
    history_op_of(h, 2)->begin_ms = history_op_of(h, 1)->begin_ms;
    ends(h, 1, 0);
    says(h, NULL);
}

Test(process_history, a_key_that_is_never_deleted)
{
    client_history *h = history(HISTORY_KEPT);

    (void)blind(h, KV_REQUEST_PUT, KV_OK);
    gets(h, 0, 0);
    history_op_of(h, 2)->primaries_only = false;
    ends(h, 1, 0);
    says(h, "nothing");
}

Test(process_history, last_write_wins)
{
    client_history *h = history(HISTORY_LAST);

    (void)blind(h, KV_REQUEST_PUT, KV_OK);
    (void)blind(h, KV_REQUEST_PUT, KV_OK);
    ends(h, 2, 0);
    says(h, NULL);
    h = history(HISTORY_LAST);
    (void)blind(h, KV_REQUEST_PUT, KV_OK);
    (void)blind(h, KV_REQUEST_PUT, KV_OK);
    ends(h, 1, 0);
    says(h, "latest");
    h = history(HISTORY_LAST);
    (void)blind(h, KV_REQUEST_PUT, KV_EUNCERTAIN); /* its timestamp is unknown */
    (void)blind(h, KV_REQUEST_PUT, KV_OK);
    ends(h, 1, 0);
    says(h, NULL);
    h = history(HISTORY_LAST);
    (void)blind(h, KV_REQUEST_PUT, KV_OK);
    says(h, "latest"); /* and no value is present at all */
}
