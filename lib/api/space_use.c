/*
 * The uses of named keyspaces; see the header for the contract.
 */
#include "api/space_use.h"

#include "system/base/error.h"
#include "system/base/hash.h"
#include "system/base/key_text.h"

int kvi_api_space_handle_new(kvi_api_store *s, size_t bytes, kv **out)
{
    kv *handle = kvi_mem_zalloc(s->env.mem, 1, bytes);

    if (!handle)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a keyspace handle", bytes);
    kvi_budget_charge_lent(&s->budget, KVI_BUDGET_WORK, 0, bytes);
    handle->store = s;
    *out = handle;
    return KV_OK;
}

void kvi_api_space_handle_free(kv *handle, size_t bytes)
{
    kvi_api_store *s = handle->store;

    kvi_mem_free(s->env.mem, handle);
    kvi_budget_charge_lent(&s->budget, KVI_BUDGET_WORK, bytes, 0);
}

static bool has_name(const kvi_list *uses, uint64_t name_hash)
{
    KVI_LIST_EACH(l, uses)
        if (KVI_CONTAINER_OF(l, kvi_api_space_use, link)->name_hash == name_hash)
            return true;
    return false;
}

int kvi_api_space_use_begin(kvi_api_store *s, const char *name, bool drop, kvi_api_space_use **out)
{
    char text[KVI_KEY_TEXT_MAX];
    kvi_api_space_use *use;
    const char *why = NULL;
    kv *handle;
    int err = kvi_api_space_handle_new(s, sizeof *use, &handle);

    if (err)
        return err;
    use = KVI_CONTAINER_OF(handle, kvi_api_space_use, handle);
    handle->use = use;
    use->name_hash = kvi_hash64(name, strlen(name), s->context_seed);
    atomic_init(&use->refs, 1);
    kvi_os_mutex_lock(&s->spaces_lock);
    if (has_name(&s->spaces_dropping, use->name_hash))
        why = "another thread is dropping it";
    else if (drop && has_name(&s->spaces_used, use->name_hash))
        why = "a handle, batch, transaction or submitted request uses it";
    else
        kvi_list_push_back(drop ? &s->spaces_dropping : &s->spaces_used, &use->link);
    kvi_os_mutex_unlock(&s->spaces_lock);
    if (why) {
        kvi_api_space_handle_free(&use->handle, sizeof *use);
        return kvi_error_set(KV_EBUSY, "cannot %s the keyspace %s: %s", drop ? "drop" : "open",
                             kvi_name_text(kvi_slice_of(name, strlen(name)), text, sizeof text),
                             why);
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
    s = use->handle.store;
    kvi_os_mutex_lock(&s->spaces_lock);
    kvi_list_remove(&use->link);
    kvi_os_mutex_unlock(&s->spaces_lock);
    kvi_api_space_handle_free(&use->handle, sizeof *use);
}
