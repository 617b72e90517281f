/*
 * The policies of a store's keyspaces: as a list, text, JSON, and the warnings before a change.
 */
#include "cluster.h"

#include <stdlib.h>
#include <string.h>

static int list(kv *db, bool with_named, kvctl_policies *all)
{
    kv_policy first = KV_POLICY_INIT;
    size_t count = 0;
    int code = with_named ? kvctl_list_spaces(db, &all->named, &count) : KVCTL_OK;

    if (code == KVCTL_OK)
        code = kvctl_check(kv_space_policy(db, &first), "read the policy");
    if (code != KVCTL_OK)
        return code;
    all->at = kvctl_resize(NULL, (count + 1) * sizeof *all->at);
    all->at[all->count++] = (kvctl_space){"", first};
    for (size_t i = 0; i < count; i++) {
        const kv_space_info *s = &all->named[i];
        const kv_policy p = {.size = sizeof p,
                             .ttl_ms = s->ttl_ms,
                             .n = s->n,
                             .r = s->r,
                             .w = s->w,
                             .mode = s->mode,
                             .conflict = s->conflict};

        all->at[all->count++] = (kvctl_space){s->name, p};
    }
    return KVCTL_OK;
}

int kvctl_list_policies(kv *db, kvctl_policies *all)
{
    return list(db, true, all);
}

int kvctl_list_ring_policies(kv *db, kvctl_policies *all)
{
    return list(db, !kvctl_is_serializable(db), all);
}

void kvctl_free_policies(kvctl_policies *all)
{
    free(all->at);
    free(all->named);
}

const kv_policy *kvctl_policy_of(const kvctl_policies *all, const char *name)
{
    for (size_t i = 0; i < all->count; i++)
        if (strcmp(all->at[i].name, name) == 0)
            return &all->at[i].policy;
    return NULL;
}

static uint64_t ttl_of(const kv_policy *p)
{
    return p->ttl_ms == KV_TTL_NONE ? 0 : p->ttl_ms;
}

bool kvctl_same_policy(const kv_policy *a, const kv_policy *b)
{
    return a->n == b->n && a->r == b->r && a->w == b->w && ttl_of(a) == ttl_of(b);
}

/* --- Text and JSON ------------------------------------------------------------------------- */

const char *kvctl_space_title(const char *name)
{
    return *name ? name : "(default)";
}

static const char *kind_of(const kv_policy *p)
{
    return p->mode == KV_SERIALIZABLE   ? "serializable"
           : p->mode == KV_STRONG       ? "strong"
           : p->conflict == KV_SIBLINGS ? "siblings"
                                        : "last-write-wins";
}

/** Returns the number of replicas that an r or w of the policy stands for. */
static int replicas(const kv_policy *p, uint8_t count)
{
    return count == KV_ALL ? p->n : count == KV_QUORUM || count == 0 ? p->n / 2 + 1 : count;
}

/** Returns NULL for a fixed number. */
static const char *word_of(uint8_t count)
{
    return count == KV_ALL ? "all" : count == KV_QUORUM ? "most" : NULL;
}

static void print_quorum(const char *name, const kv_policy *p, uint8_t count, kvctl_quorums form)
{
    const char *word = word_of(count);

    if (word && form == KVCTL_AS_SET)
        printf(" %s=%s", name, word);
    else
        printf(" %s=%d", name, replicas(p, count));
}

static json_t *json_quorum(uint8_t count)
{
    return word_of(count) ? json_string(word_of(count)) : json_sprintf("%d", count);
}

void kvctl_print_policy(const char *before, const kv_policy *p, kvctl_quorums form)
{
    if (p->n > 0) {
        printf("%sreplicas=%d", before, p->n);
        print_quorum("r", p, p->r, form);
        print_quorum("w", p, p->w, form);
        printf(" %s", kind_of(p));
    }
    if (ttl_of(p) > 0)
        printf("%sttl=%" PRIu64 "ms", p->n > 0 ? " " : before, p->ttl_ms);
    putchar('\n');
}

json_t *kvctl_json_policy(const char *name, const kv_policy *p, kvctl_quorums form)
{
    json_t *object = json_object();

    kvctl_json_set_bytes(object, "name", name, strlen(name));
    if (p->n > 0) {
        json_object_set_new(object, "replicas", json_integer(p->n));
        json_object_set_new(object, "r", json_integer(replicas(p, p->r)));
        json_object_set_new(object, "w", json_integer(replicas(p, p->w)));
        json_object_set_new(object, "kind", json_string(kind_of(p)));
    }
    if (p->n > 0 && form == KVCTL_AS_SET) {
        json_object_set_new(object, "read_quorum", json_quorum(p->r));
        json_object_set_new(object, "write_quorum", json_quorum(p->w));
    }
    if (ttl_of(p) > 0)
        json_object_set_new(object, "ttl_ms", json_integer((json_int_t)p->ttl_ms));
    return object;
}

void kvctl_print_space(const kvctl *ctl, const kvctl_space *s, kvctl_quorums form)
{
    const char *title = kvctl_space_title(s->name);

    if (ctl->json) {
        kvctl_print_json(kvctl_json_policy(s->name, &s->policy, form));
        return;
    }
    kvctl_print_escaped(stdout, title, strlen(title));
    kvctl_print_policy("\t", &s->policy, form);
}

/* --- Warnings ------------------------------------------------------------------------------ */

static void warn_of_policy(const char *title, const kv_policy *old, const kv_policy *p)
{
    if (p->n < old->n && p->mode == KV_SERIALIZABLE)
        kvctl_note("warning: %d instead of %d members will vote on each write%s", p->n, old->n,
                   p->n == 1 ? "; one lost disk can then lose writes" : "");
    else if (p->n < old->n)
        kvctl_note("warning: keyspace %s keeps %d of its %d replicas, and the others are deleted%s",
                   title, p->n, old->n, p->n == 1 ? "; one lost disk then loses keys" : "");
    if (replicas(p, p->r) + replicas(p, p->w) <= p->n)
        kvctl_note("warning: reads of keyspace %s may miss writes, because r + w is not more than "
                   "its replicas; see --read-quorum and --write-quorum",
                   title);
}

void kvctl_warn_of_policies(const kvctl_policies *all, const kv_plan *plan)
{
    size_t resized = 0, alike = 0;
    uint8_t old_n = 0; /* the same for all keyspaces that get another one */

    for (const kv_ring_change *c = plan->changes; c < plan->changes + plan->change_count; c++) {
        const kv_policy *old = kvctl_policy_of(all, c->space);

        warn_of_policy(kvctl_space_title(c->space), old, c->policy);
        if (c->policy->n != old->n) {
            old_n = old->n;
            resized++;
        }
    }
    for (size_t i = 0; i < all->count; i++)
        alike += all->at[i].policy.n == old_n;
    if (alike > resized)
        kvctl_note("other keyspaces keep replicas=%d, so no batch can write to them and to these; "
                   "to change them together, name them or use --all",
                   old_n);
}
