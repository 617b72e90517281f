/*
 * The members of a cluster: their list, the names that users give them, and how they are printed.
 *
 * 1. A name stands for exactly one member, or is refused. There are no abbreviations, because a
 *    command may give up the data of that member.
 */
#include "cluster.h"

#include <stdlib.h>
#include <string.h>

#define ID_DIGITS 16

int kvctl_list_members(kv *db, kvctl_members *members)
{
    size_t capacity = 0, found = 0;
    int err;

    members->count = 0;
    /* Nodes may join between two calls. */
    while ((err = kv_members(db, capacity ? members->at : NULL, &found)) == KV_OK &&
           found > capacity) {
        capacity = found;
        members->at = kvctl_resize(members->at, capacity * sizeof *members->at);
        for (size_t i = 0; i < capacity; i++)
            members->at[i] = (kv_member)KV_MEMBER_INIT;
    }
    if (err == KV_OK)
        members->count = found;
    return kvctl_check(err, "list the members");
}

const kv_member *kvctl_member_with(const kvctl_members *members, uint64_t node)
{
    for (size_t i = 0; i < members->count; i++)
        if (members->at[i].node == node)
            return &members->at[i];
    return NULL;
}

static bool has_name(const kv_member *member, const char *name)
{
    char id[ID_DIGITS + 1];

    snprintf(id, sizeof id, KVCTL_ID, member->node);
    return strcasecmp(id, name) == 0 || strcmp(member->address, name) == 0;
}

int kvctl_find_member(const kvctl_members *members, const char *name, kvctl_choice choice,
                      const kv_member **out)
{
    const kv_member *named = NULL, *chosen = NULL;
    size_t named_count = 0, chosen_count = 0;

    for (size_t i = 0; i < members->count; i++) {
        const kv_member *m = &members->at[i];

        if (!has_name(m, name))
            continue;
        named = m;
        named_count++;
        if (choice == (m->state == KV_MEMBER_ALIVE ? KVCTL_LIVING_ONE : KVCTL_SILENT_ONE)) {
            chosen = m;
            chosen_count++;
        }
    }
    if (named_count == 1 || chosen_count == 1) {
        *out = named_count == 1 ? named : chosen;
        return KVCTL_OK;
    }
    if (named_count == 0)
        kvctl_note("no member has the id or address \"%s\"; see kvctl status", name);
    else
        kvctl_note("%zu members have the address %s: give an id from kvctl status", named_count,
                   name);
    return KVCTL_FAILED;
}

const char *kvctl_state_name(uint8_t state)
{
    switch (state) {
    case KV_MEMBER_ALIVE:
        return "alive";
    case KV_MEMBER_SUSPECT:
        return "suspect";
    case KV_MEMBER_DEAD:
        return "dead";
    case KV_MEMBER_LOST:
        return "lost";
    default:
        return "unknown";
    }
}

json_t *kvctl_json_encrypted(const kv_member *member)
{
    return member->answered ? json_boolean(member->encrypted) : json_null();
}

void kvctl_print_member(const kvctl_members *members, uint64_t node)
{
    const kv_member *member = kvctl_member_with(members, node);

    printf(KVCTL_ID, node);
    if (member) {
        fputs(" at ", stdout);
        kvctl_print_text(stdout, member->address);
    }
}

void kvctl_print_cell(const char *text, size_t width)
{
    size_t len = strlen(text);

    kvctl_print_text(stdout, text);
    printf("%*s", (int)(len < width ? width - len : 0) + 2, "");
}

json_t *kvctl_json_id(uint64_t id)
{
    return id ? json_sprintf(KVCTL_ID, id) : json_null();
}

json_t *kvctl_json_member(const kv_member *member)
{
    json_t *object = json_object();

    json_object_set_new(object, "node", kvctl_json_id(member->node));
    kvctl_json_set_bytes(object, "address", member->address, strlen(member->address));
    json_object_set_new(object, "state", json_string(kvctl_state_name(member->state)));
    kvctl_json_set_bytes(object, "zone", member->zone, strlen(member->zone));
    json_object_set_new(object, "weight", json_integer(member->weight));
    json_object_set_new(object, "partitions", json_integer(member->partitions));
    return object;
}
