/*
 * See secrecy.h.
 */
#include "support/secrecy.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/crypt/cipher.h"
#include "sim/sim_disk.h"
#include "system/base/check.h"
#include "system/base/hash.h"
#include "system/base/key_text.h"

#define MARK_LEN  8u
#define TEXTS_MAX 512u

static const char *const STORE_KEYS[2] = {"EVEN-KEY-16bytes", "ODD-KEY-of-another-length"};

/** A hash set of numbers other than 0. */
typedef struct number_set {
    uint64_t *slots;
    size_t count, cap;
} number_set;

static struct {
    bool on, converts, unsettled;
    uint64_t seed;
    kvi_sim_rng rng;
    unsigned generation; /* 0: the store is plain */
    number_set nonces, marks;
    bool mark_begins[1 << 16]; /* by its first two bytes */
    char texts[TEXTS_MAX][KVI_KEY_TEXT_MAX];
    size_t text_count;
    kv_log_fn *log; /* the log function that the machines had before */
} run;

static void violated(const char *what, const char *where)
{
    (void)fprintf(stderr, "secrecy: SEED=%llu: %s%s\n", (unsigned long long)run.seed, what, where);
    abort();
}

static uint64_t *slot_of(const number_set *s, uint64_t number)
{
    size_t i = (size_t)kvi_mix64(number) & (s->cap - 1);

    while (s->slots[i] != 0 && s->slots[i] != number)
        i = (i + 1) & (s->cap - 1);
    return &s->slots[i];
}

/** Returns whether the number is new. */
static bool set_add(number_set *s, uint64_t number)
{
    if (2 * s->count >= s->cap) {
        number_set larger = {.count = s->count, .cap = s->cap ? 2 * s->cap : 1024};

        larger.slots = calloc(larger.cap, sizeof number);
        KVI_ASSERT(larger.slots);
        for (size_t i = 0; i < s->cap; i++)
            *slot_of(&larger, s->slots[i]) = s->slots[i];
        free(s->slots);
        *s = larger;
    }
    if (*slot_of(s, number) == number)
        return false;
    *slot_of(s, number) = number;
    s->count++;
    return true;
}

/* --- the checks ----------------------------------------------------------------------------- */

static void check_nonce(const uint8_t *key, const uint8_t *nonce)
{
    uint64_t both = kvi_hash64(nonce, KVI_CRYPT_NONCE_LEN, kvi_hash64(key, KVI_CRYPT_KEY_LEN, 0));

    if (run.on && !set_add(&run.nonces, both))
        violated("a nonce is used twice", "");
}

static bool has_mark(const uint8_t *p, size_t len)
{
    for (const uint8_t *end = p + len; end - p >= (ptrdiff_t)MARK_LEN; p++) {
        uint64_t word = kvi_get_u64(p);

        if (run.mark_begins[word & 0xffff] && *slot_of(&run.marks, word) == word)
            return true;
        if (end - p >= 32 && word != 0 && p[8] == p[24] &&
            kvi_get_u64(p + 16) == kvi_mix64(word + 16) && kvi_get_u64(p + 16) != 0)
            return true; /* the beginning of a value of kvt_value_fill() */
    }
    return false;
}

static void check_write(const char *name, const void *data, size_t len)
{
    if (run.on && has_mark(data, len))
        violated("plaintext is written to ", name);
}

/** Removes the backslashes, which each level of quoting adds. */
static void unescape(const char *text, char *out)
{
    for (; *text; text++)
        if (*text != '\\')
            *out++ = *text;
    *out = '\0';
}

static void check_line(void *user, int level, const char *line)
{
    char plain[KVI_LOG_LINE_MAX + 1];
    bool found = has_mark((const uint8_t *)line, strlen(line));

    unescape(line, plain);
    for (size_t i = 0; !found && strchr(plain, '"') && i < run.text_count; i++)
        found = strstr(plain, run.texts[i]) != NULL;
    if (found)
        violated("plaintext is in the event log: ", line);
    if (run.log)
        run.log(user, level, line);
}

void kvt_secrecy_mark(kvi_slice bytes)
{
    const uint8_t *p = bytes.data;
    char text[KVI_KEY_TEXT_MAX];

    if (!run.on)
        return;
    if (run.text_count < TEXTS_MAX)
        unescape(kvi_key_text(bytes, text), run.texts[run.text_count++]);
    for (size_t at = 0; at + MARK_LEN <= bytes.len; at++)
        if (!memchr(p + at, 0, MARK_LEN)) {
            (void)set_add(&run.marks, kvi_get_u64(p + at));
            run.mark_begins[kvi_get_u64(p + at) & 0xffff] = true;
            return;
        }
}

/* --- runs and their keys -------------------------------------------------------------------- */

static kvi_slice store_key(unsigned generation)
{
    return kvi_slice_of(STORE_KEYS[generation % 2], strlen(STORE_KEYS[generation % 2]));
}

uint64_t kvt_secrecy_seed(uint64_t seed)
{
    uint64_t pair = (seed - 1) / 2;

    return 2 * pair + 2 - (pair > 0 && kvi_mix64(pair) % 2);
}

void kvt_secrecy_begin(uint64_t seed)
{
    const char *which = getenv("ENCRYPT");

    kvt_secrecy_end();
    if ((which ? strcmp(which, "all") != 0 : kvt_secrecy_seed(seed) != seed) || kvi_cipher_check())
        return;
    run.on = true;
    run.seed = seed;
    kvi_sim_rng_init(&run.rng, ~seed);
    run.converts = kvi_sim_rng_below(&run.rng, 3) == 0;
    run.generation = !run.converts;
    for (unsigned i = 0; i < 2; i++)
        kvt_secrecy_mark(store_key(i));
}

void kvt_secrecy_end(void)
{
    free(run.nonces.slots);
    free(run.marks.slots);
    if (run.on)
        memset(&run, 0, sizeof run);
}

bool kvt_secrecy_is_on(void)
{
    return run.on;
}

void kvt_secrecy_change(uint64_t one_in)
{
    if (!run.on || run.unsettled || kvi_sim_rng_below(&run.rng, one_in) > 0)
        return;
    run.generation++;
    run.unsettled = true;
}

void kvt_secrecy_settle(void)
{
    run.unsettled = false;
}

kvi_crypt_keys kvt_secrecy_keys(void)
{
    kvi_crypt_keys keys = {.accepts_plain = run.unsettled && run.generation == 1};

    if (run.generation > 0)
        keys.key = store_key(run.generation);
    if (run.generation > 1 && run.unsettled)
        keys.old_key = store_key(run.generation - 1);
    return keys;
}

kvi_crypt_keys kvt_secrecy_all_keys(void)
{
    if (!run.on)
        return kvt_secrecy_keys();
    return (kvi_crypt_keys){.key = store_key(run.generation),
                            .old_key = store_key(run.generation + 1),
                            .accepts_plain = run.converts};
}

void kvt_secrecy_apply(kvi_sim_env *env, kvi_crypt_keys keys, kv_options *o)
{
    if (!run.on || keys.key.len == 0)
        return;
    if (o) {
        o->store_key = keys.key;
        o->old_store_key = keys.old_key;
        o->flags |= keys.accepts_plain ? KV_ENCRYPT_EXISTING : 0;
    }
    /* Tests give many machines one seed, but no two real ones draw the same numbers. */
    if (!env->os.nonce_used)
        kvi_sim_rng_init(&env->rand.rng, kvi_sim_rng_next(&run.rng));
    env->os.nonce_used = check_nonce;
    env->fs->on_write = check_write;
    if (env->os.log != check_line && (!run.log || run.log == env->os.log)) {
        run.log = env->os.log;
        env->os.log = check_line;
    }
}
