/*
 * Explains why a requested policy is refused, for example how it differs from the keyspace's
 * current policy. See policy.h for the contract.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cluster/ring/policy.h"
#include "system/base/error.h"
#include "system/base/key_text.h"

#define ADVICE_OF_KIND                                                              \
    "pass the stored policy; mode and conflict are fixed, so to change them, copy " \
    "the keys to a new keyspace"
#define ADVICE_OF_LOG  "pass the stored policy; with KV_SERIALIZABLE, only n can change"
#define ADVICE_OF_PLAN "pass the stored policy or NULL; kv_ring_plan() changes it"
/* Bytes of an error detail besides the keyspace's name, the differences and the advice. */
#define FRAME_BYTES    48u

static_assert(sizeof(kvi_ring_differences) + sizeof ADVICE_OF_KIND + FRAME_BYTES +
                      sizeof "\"\"..." <
                  KVI_ERROR_DETAIL_MAX,
              "only the name of the keyspace is ever shortened");

enum field { FIELD_N, FIELD_R, FIELD_W, FIELD_MODE, FIELD_CONFLICT, FIELD_TTL, FIELDS };

typedef struct value_text {
    char text[24];
} value_text;

/* Formats the value of a policy field as it would appear in a program's source code. */
static value_text text_of(enum field field, uint64_t value)
{
    value_text out;

    if ((field == FIELD_R || field == FIELD_W) && value >= KV_QUORUM)
        return value == KV_ALL ? (value_text){"KV_ALL"} : (value_text){"KV_QUORUM"};
    if (field == FIELD_MODE && value <= KV_STRONG)
        return value == KV_AP ? (value_text){"KV_AP"} : (value_text){"KV_STRONG"};
    if (field == FIELD_MODE && value == KV_SERIALIZABLE)
        return (value_text){"KV_SERIALIZABLE"};
    if (field == FIELD_CONFLICT && value <= KV_LAST_WRITE_WINS)
        return value == KV_SIBLINGS ? (value_text){"KV_SIBLINGS"}
                                    : (value_text){"KV_LAST_WRITE_WINS"};
    (void)snprintf(out.text, sizeof out.text, "%" PRIu64, value);
    return out;
}

static uint64_t value_of(const kvi_ring_policy *p, enum field field)
{
    const uint64_t values[FIELDS] = {p->n, p->r, p->w, p->mode, p->conflict, p->ttl_ms};

    return values[field];
}

kvi_ring_differences kvi_ring_policy_differences(const kvi_ring_policy *stored,
                                                 const kvi_ring_policy *requested)
{
    static const char *const names[FIELDS] = {"n", "r", "w", "mode", "conflict", "ttl_ms"};
    kvi_ring_differences out = {""};

    for (enum field f = FIELD_N; f < FIELDS; f++) {
        uint64_t has = value_of(stored, f), wants = value_of(requested, f);
        size_t len = strlen(out.text);

        if (has != wants)
            (void)snprintf(out.text + len, sizeof out.text - len,
                           "%skv_policy.%s (stored %s, requested %s)", len > 0 ? ", " : "",
                           names[f], text_of(f, has).text, text_of(f, wants).text);
    }
    return out;
}

int kvi_ring_policy_error(int err, const kvi_ring_space *space, const kvi_ring_policy *wanted)
{
    const kvi_ring_differences differences = kvi_ring_policy_differences(&space->policy, wanted);
    const char *advice = kvi_ring_same_kind(&space->policy, wanted) ? ADVICE_OF_PLAN
                         : space->policy.mode == KV_SERIALIZABLE    ? ADVICE_OF_LOG
                                                                    : ADVICE_OF_KIND;
    size_t name_max =
        KVI_ERROR_DETAIL_MAX - FRAME_BYTES - strlen(differences.text) - strlen(advice);
    char name[KVI_ERROR_DETAIL_MAX];

    if (!*space->name)
        return kvi_error_set(err, "the default keyspace has another policy: %s; %s",
                             differences.text, advice);
    return kvi_error_set(err, "the keyspace %s has another policy: %s; %s",
                         kvi_name_text(kvi_slice_of_text(space->name), name, name_max),
                         differences.text, advice);
}

int kvi_ring_kind_error(int err, const kvi_ring_space *space, const kvi_ring_policy *wanted)
{
    kvi_ring_policy compared = space->policy;

    compared.mode = wanted->mode;
    compared.conflict = wanted->conflict;
    if (compared.mode == KV_SERIALIZABLE)
        compared.ttl_ms = wanted->ttl_ms;
    return kvi_ring_policy_error(err, space, &compared);
}

int kvi_ring_match_policy(const kvi_ring *ring, const kvi_ring_space *space,
                          const kvi_ring_policy *wanted)
{
    const kvi_ring_policy whole = kvi_ring_policy_with_n(*wanted, space->policy.n);

    if (kvi_ring_accepts_policy(ring, space, &whole))
        return KV_OK;
    if (kvi_ring_policy_is_changed(ring, space->id))
        return kvi_ring_kind_error(KV_ECONFLICT, space, &whole);
    return kvi_ring_policy_error(KV_ECONFLICT, space, &whole);
}

int kvi_ring_match_serializable(const kvi_ring *ring, bool serializable)
{
    if (kvi_ring_is_serializable(ring) == serializable)
        return KV_OK;
    return kvi_error_set(KV_ECONFLICT, "%s",
                         serializable ? KVI_RING_LACKS_MODE : KVI_RING_NEEDS_MODE);
}

static int check_count(const char *field, uint8_t count, uint8_t n)
{
    if (count == KV_QUORUM || count == KV_ALL || count <= n)
        return KV_OK;
    return kvi_error_set(KV_EINVAL, "%s is %u, more than kv_policy.n, which is %u", field, count,
                         n);
}

int kvi_ring_check_quorums(const kvi_ring_policy *policy)
{
    int err = check_count("kv_policy.r", policy->r, policy->n);

    return err ? err : check_count("kv_policy.w", policy->w, policy->n);
}
