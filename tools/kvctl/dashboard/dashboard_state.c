/*
 * The JSON that the page of kvctl dashboard asks for. dashboard.js has its types.
 *
 * 1. Every string is printable UTF-8. So no byte of a user hides or reorders the text around it.
 * 2. kv_space() creates a missing keyspace, so it gets only names that the cluster has just listed.
 *    Only the role "reader" also rules out that it creates one that is dropped in between.
 */
#include "dashboard.h"

#include <stdlib.h>
#include <string.h>

enum { HTTP_OK = 200, HTTP_BAD_REQUEST = 400, HTTP_NOT_FOUND = 404, HTTP_UNAVAILABLE = 503 };

static json_t *json_count(uint64_t count)
{
    return count > INT64_MAX ? json_null() : json_integer((json_int_t)count);
}

static json_t *json_escaped(const void *data, size_t len)
{
    dashboard_text text;
    json_t *string;

    kvctl_print_escaped(dashboard_text_open(&text), data, len);
    string = json_string(dashboard_text_close(&text));
    free(text.data);
    return string;
}

/* --- The state ----------------------------------------------------------------------------- */

static json_t *json_member(const kv_member *m, const dashboard_node *n)
{
    json_t *object = kvctl_json_member(m);

    json_object_set_new(object, "address", dashboard_json_text(m->address));
    json_object_set_new(object, "zone", dashboard_json_text(m->zone));
    json_object_set_new(object, "voter", json_boolean(m->voter));
    json_object_set_new(object, "encrypted", kvctl_json_encrypted(m));
    json_object_set_new(object, "certificate_ends", json_count(m->certificate_ends));
    json_object_set_new(
        object, "report",
        !n->up ? json_null()
               : json_pack(
                     "{so so so sb sb so so}", "disk_bytes", json_count(m->disk_bytes), "disk_left",
                     json_count(m->disk_left), "hints", json_count(n->stats.hints),
                     "refuses_writes", m->refuses_writes, "damaged", n->stats.damaged_places > 0,
                     "version", dashboard_json_text(m->version), "commits_behind",
                     dashboard_is_incomplete(m, n) ? json_null() : json_count(m->commits_behind)));
    return object;
}

static json_t *json_ring(const kv_ring_status *r)
{
    if (r->stage == 0)
        return json_null();
    return json_pack("{ss so si so so so so so so so}", "stage", kvctl_stage_name(r->stage),
                     "epoch", json_count(r->epoch), "ring_partitions", (int)r->ring_partitions,
                     "plan", kvctl_json_id(r->plan), "partitions", json_count(r->partitions),
                     "partitions_moved", json_count(r->partitions_moved), "bytes",
                     json_count(r->bytes), "bytes_moved", json_count(r->bytes_moved), "percent",
                     json_count(kvctl_plan_percent(r)), "why", dashboard_json_text(r->why));
}

static json_t *json_findings(const dashboard_poll *s)
{
    if (s->members.count == 0)
        return kvctl_findings_without_members();
    return kvctl_findings(&s->health, &s->members, &s->redundancy);
}

static json_t *json_verdict(const dashboard_poll *s)
{
    json_t *commands = json_array();
    kvctl_verdict v;

    kvctl_judge(&s->health, &s->members, &s->ring, false, &v);
    for (const char *const *command = kvctl_verdict_commands; *command; command++)
        json_array_append_new(commands, json_string(*command));
    return json_pack("{sb sb sb so so}", "reachable", !s->error[0], "healthy", v.healthy,
                     "has_fault", v.has_fault, "why",
                     dashboard_json_text(s->error[0] ? s->error : v.why), "commands", commands);
}

static json_t *json_redundancy(const dashboard_poll *s)
{
    json_t *all = json_array();

    for (size_t i = 0; i < s->redundancy.count && kvctl_lacks_replicas(&s->health); i++) {
        const kv_redundancy *r = &s->redundancy.at[i];

        json_array_append_new(all,
                              json_pack("{so si si si sf sf}", "name",
                                        dashboard_json_text(kvctl_space_title(r->name)), "replicas",
                                        r->n, "left", r->replicas, "running", r->replicas_running,
                                        "percent_silent", kvctl_percent_of(r, r->partitions_silent),
                                        "percent_lost", kvctl_percent_of(r, r->partitions_lost)));
    }
    return all;
}

char *dashboard_state(const dashboard_poll *s, const dashboard_history *history,
                      uint64_t interval_ms)
{
    json_t *members = json_array(), *spaces = json_array();

    for (size_t i = 0; i < s->members.count; i++)
        json_array_append_new(members, json_member(&s->members.at[i], &s->nodes[i]));
    for (size_t i = 0; i < s->space_count; i++)
        json_array_append_new(spaces, json_escaped(s->spaces[i].name, strlen(s->spaces[i].name)));
    return dashboard_json_dump(json_pack(
        "{sI so so sb so so so so so ss so}", "time_ms", (json_int_t)s->time_ms, "interval_ms",
        json_count(interval_ms), "verdict", json_verdict(s), "has_copies", s->has_copies,
        "redundancy", json_redundancy(s), "ring", json_ring(&s->ring), "members", members,
        "keyspaces", spaces, "history", dashboard_history_json(history), "requests",
        s->error[0] ? "" : kvctl_requests(&s->health).text, "findings", json_findings(s)));
}

/* --- Where a key lies ---------------------------------------------------------------------- */

static unsigned refuse(json_t *answer, unsigned status, const char *why)
{
    json_object_set_new(answer, "error", dashboard_json_text(why));
    return status;
}

static unsigned refuse_for(json_t *answer, int err)
{
    return refuse(answer,
                  err == KV_EINVAL || err == KV_ETOOBIG ? HTTP_BAD_REQUEST : HTTP_UNAVAILABLE,
                  *kv_error_detail() ? kv_error_detail() : kv_strerror(err));
}

static unsigned list_replicas(kv *db, kv_slice key, json_t *answer)
{
    kv_replica replicas[KVCTL_REPLICAS_MAX];
    size_t count = sizeof replicas / sizeof *replicas, capacity = count;
    json_t *list;
    int err;

    for (size_t i = 0; i < capacity; i++)
        replicas[i] = (kv_replica)KV_REPLICA_INIT;
    err = kv_explain(db, key.data, key.len, NULL, replicas, &count);
    if (err != KV_OK)
        return refuse_for(answer, err);
    list = json_array();
    for (size_t i = 0; i < count && i < capacity; i++) {
        json_t *one = kvctl_json_replica(&replicas[i]);

        json_object_set_new(one, "address", dashboard_json_text(replicas[i].address));
        json_array_append_new(list, one);
    }
    json_object_set_new(answer, "key", json_escaped(key.data, key.len));
    json_object_set_new(answer, "replicas", list);
    return HTTP_OK;
}

static bool has_space(kv *db, const char *name, size_t len)
{
    kv_space_info *spaces = NULL;
    size_t count = 0;
    bool found = false;

    (void)kvctl_list_spaces(db, &spaces, &count); /* the list then stays empty */
    for (size_t i = 0; i < count; i++)
        found |= strlen(spaces[i].name) == len && memcmp(spaces[i].name, name, len) == 0;
    free(spaces);
    return found;
}

static unsigned explain(kv *db, const char *name, size_t name_len, kv_slice key, json_t *answer)
{
    kv *space = NULL;
    unsigned status;
    int err = kv_wait_cluster(db, NULL);

    if (err == KV_OK && name_len > 0) {
        if (!has_space(db, name, name_len))
            return refuse(answer, HTTP_NOT_FOUND, "there is no such keyspace");
        err = kv_space(db, name, NULL, &space);
    }
    status =
        err == KV_OK ? list_replicas(space ? space : db, key, answer) : refuse_for(answer, err);
    (void)kv_close(space); /* it has nothing to write */
    return status;
}

/** Converts text, which has *len bytes and a NUL, in place. It then ends with a NUL again. */
static bool unescape(char *text, size_t *len)
{
    if (strlen(text) != *len || !kvctl_unescape(text, len))
        return false;
    text[*len] = '\0';
    return true;
}

unsigned dashboard_explain(kv *db, kv_slice keyspace, kv_slice key, bool escaped, char **json)
{
    char *name = kvctl_copy(keyspace.data, keyspace.len), *bytes = kvctl_copy(key.data, key.len);
    json_t *answer = json_object();
    unsigned status;

    if (unescape(name, &keyspace.len) && (!escaped || unescape(bytes, &key.len)))
        status = explain(db, name, keyspace.len, (kv_slice){bytes, key.len}, answer);
    else
        status =
            refuse(answer, HTTP_BAD_REQUEST, "a backslash begins \\xHH, \\t, \\n, \\r or \\\\");
    free(name);
    free(bytes);
    *json = dashboard_json_dump(answer);
    return status;
}
