/*
 * No secret encrypts much more than its limit, however the sessions end, and a renewal costs no
 * data. The simulations of all other failures also renew their secrets (kvt_plan_tiny()).
 */
#include "engine/lsm/renewal.h"

#include "sim/engine/encryption/fixture.h"

#define LIMIT       1000u
#define SECRETS_MAX 64u

static struct {
    uint8_t key[KVI_CRYPT_KEY_LEN];
    unsigned count;
} used[SECRETS_MAX];
static unsigned secrets, warnings;

static void count_encryption(const uint8_t *key, const uint8_t *nonce)
{
    unsigned i = 0;

    (void)nonce;
    while (i < secrets && memcmp(used[i].key, key, KVI_CRYPT_KEY_LEN) != 0)
        i++;
    cr_assert_lt(i, SECRETS_MAX);
    if (i == secrets)
        used[secrets++].count = 0;
    memcpy(used[i].key, key, KVI_CRYPT_KEY_LEN);
    used[i].count++;
}

static void count_warning(void *user, int level, const char *line)
{
    vault_check_line(user, level, line);
    warnings += strstr(line, "secret-not-renewed") != NULL;
}

static void begin(vault *v)
{
    secrets = warnings = 0;
    vault_begin(v, NULL);
    v->plan.shape.secret_encryptions = LIMIT;
    v->plan.shape.level0_compact = 2;
    v->m.env.os.nonce_used = count_encryption;
    v->m.env.os.log = count_warning;
    OK(vault_open(v, KEY_A, NULL, 0));
}

static void run_tasks(vault *v)
{
    (void)kvi_sim_exec_run_all(&v->m.env.exec, 1000);
}

static uint64_t old_bytes(vault *v)
{
    kv_statistics s = KV_STATISTICS_INIT;

    OK(kv_stats(v->m.db, &s));
    return s.old_secret_bytes;
}

Test(renewal, no_secret_exceeds_its_limit_in_long_or_short_sessions)
{
    static const unsigned PUTS[] = {24 * LIMIT, LIMIT / 20}; /* in one session */

    for (size_t i = 0; i < sizeof PUTS / sizeof *PUTS; i++) {
        vault v;

        begin(&v);
        for (unsigned done = 0, session = 0; done < (i ? 6 : 24) * LIMIT; session++) {
            for (unsigned k = 0; k < PUTS[i]; k++, done++) {
                v.count = done % 300;
                vault_put(&v, 1);
                run_tasks(&v);
            }
            if (session % 2)
                kvt_machine_kill(&v.m);
            OK(vault_open(&v, KEY_A, NULL, 0));
        }
        v.count = 300;
        vault_read(&v, KV_OK);
        cr_assert_eq(warnings, 0);
        for (unsigned k = 0; k < secrets; k++) /* a memtable has up to half of the limit here */
            cr_assert_leq(used[k].count, 2 * LIMIT, "secret %u: %u", k, used[k].count);
        vault_end(&v);
    }
}

/** Writes until the store has renewed its secret, or has failed to. */
static void renew(vault *v)
{
    for (unsigned before = secrets + warnings; secrets + warnings == before; run_tasks(v))
        OK(kv_put(v->m.db, "a", 1, "b", 1, NULL, NULL));
}

Test(renewal, makes_no_table_old_and_a_salvage_needs_no_option)
{
    vault v;

    begin(&v);
    vault_fill(&v);
    renew(&v);
    renew(&v);
    vault_put(&v, 3);
    OK(vault_open(&v, KEY_A, NULL, 0));
    cr_assert_eq(old_bytes(&v), 0);
    OK(vault_open(&v, KEY_A, KEY_B, KV_ENCRYPT_EXISTING));
    vault_close(&v);
    vault_remove(&v, "MANIFEST");
    vault_remove(&v, "CURRENT");
    OK(vault_open(&v, KEY_A, NULL, KV_SALVAGE));
    vault_read(&v, KV_OK);
    OK(vault_open(&v, KEY_B, KEY_A, 0));
    vault_read(&v, KV_OK);
    vault_end(&v);
}

Test(renewal, keyring_that_cold_tables_fill_is_reported_and_emptied)
{
    vault v;

    begin(&v);
    v.plan.shape.level0_compact = v.plan.shape.level0_stall = 200;
    OK(vault_open(&v, KEY_A, NULL, 0));
    vault_put(&v, 5);
    for (unsigned round = 0; warnings == 0; round++, renew(&v)) {
        static const char VALUE[32 << 10]; /* so large that no merge of small tables takes it */
        const char key[] = {'z', (char)round};

        OK(kv_flush(v.m.db));
        OK(kv_put(v.m.db, key, sizeof key, VALUE, sizeof VALUE, NULL, NULL));
        OK(kv_flush(v.m.db));
    }
    OK(vault_open(&v, KEY_A, NULL, 0));
    cr_assert_gt(old_bytes(&v), 0);
    vault_read(&v, KV_OK);
    OK(kv_compact(v.m.db, NULL, NULL, NULL, NULL));
    warnings = 0;
    renew(&v);
    cr_assert_eq(warnings, 0);
    vault_read(&v, KV_OK);
    vault_end(&v);
}
