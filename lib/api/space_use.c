/*
 * The uses of named keyspaces; see the header for the contract.
 */
#include "api/space_use.h"

#include "base/error.h"

static bool has_name(const kvi_list *uses, const char *name)
{
    KVI_LIST_EACH(l, uses)
        if (strcmp(KVI_CONTAINER_OF(l, kvi_api_space_use, link)->name, name) == 0)
            return true;
    return false;
}

int kvi_api_space_use_begin(kvi_api_store *s, const char *name, bool drop, kvi_api_space_use **out)
{
    size_t bytes = strlen(name) + 1;
    kvi_api_space_use *use = kvi_mem_alloc(s->env.mem, sizeof *use + bytes);
    const char *why = NULL;

    if (!use)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the name of a keyspace");
    use->store = s;
    atomic_init(&use->refs, 1);
    memcpy(use->name, name, bytes);
    kvi_os_mutex_lock(&s->spaces_lock);
    if (has_name(&s->spaces_dropping, name))
        why = "another thread is dropping it";
    else if (drop && has_name(&s->spaces_used, name))
        why = "a handle, batch or submitted request uses it";
    else
        kvi_list_push_back(drop ? &s->spaces_dropping : &s->spaces_used, &use->link);
    kvi_os_mutex_unlock(&s->spaces_lock);
    if (why) {
        kvi_mem_free(s->env.mem, use);
        return kvi_error_set(KV_EBUSY, "cannot %s the keyspace \"%s\": %s", drop ? "drop" : "open",
                             name, why);
    }
    *out = use;
    return KV_OK;
}

void kvi_api_space_use_ref(kvi_api_space_use *use)
{
    if (use)
        atomic_fetch_add(&use->refs, 1);
}

void kvi_api_space_use_unref(kvi_api_space_use *use)
{
    kvi_api_store *s;

    if (!use || atomic_fetch_sub(&use->refs, 1) > 1)
        return;
    s = use->store;
    kvi_os_mutex_lock(&s->spaces_lock);
    kvi_list_remove(&use->link);
    kvi_os_mutex_unlock(&s->spaces_lock);
    kvi_mem_free(s->env.mem, use);
}
