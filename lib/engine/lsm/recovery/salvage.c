/*
 * Recording losses, keeping damaged files, and reports; see the header for the contract.
 */
#include "engine/lsm/salvage.h"

#include <stdio.h>

#include "engine/lsm/engine.h"
#include "engine/lsm/files/file_proof.h"
#include "engine/lsm/keyspace.h"
#include "engine/lsm/recovery/recover.h"
#include "engine/manifest/file_names.h"

#define SHOWN_MAX 80u /* limit of a key's text, with its NUL */

void kvi_lsm_salvage_init(kvi_lsm *l, bool wanted, uint8_t layout)
{
    l->salvage = (kvi_lsm_salvage){.wanted = wanted, .layout = layout};
    kvi_buf_init(&l->salvage.damaged, l->mem);
}

void kvi_lsm_salvage_deinit(kvi_lsm *l)
{
    kvi_buf_deinit(&l->salvage.damaged);
}

static bool is_damaged(const kvi_lsm_salvage *s, const char *name)
{
    for (size_t at = 0; at < s->damaged.len; at += sizeof(kvi_file_name))
        if (strcmp((const char *)s->damaged.data + at, name) == 0)
            return true;
    return false;
}

int kvi_lsm_salvage_accept_loss(kvi_lsm *l, const char *name, int err)
{
    kvi_lsm_salvage *s = &l->salvage;
    kvi_file_name file = "";

    if (err != KV_ECORRUPT || !s->wanted)
        return err;
    kvi_os_log(&l->env, KV_LOG_WARN, "salvage-loss", kvi_log_text("error", kvi_error_detail()));
    s->begun = true;
    s->losses++;
    if (!name || is_damaged(s, name))
        return KV_OK;
    (void)snprintf(file, sizeof file, "%s", name);
    return kvi_buf_append(&s->damaged, file, sizeof file);
}

bool kvi_lsm_salvage_is_damaged(const kvi_lsm *l, const kvi_version_file *f)
{
    kvi_file_name name;

    kvi_file_name_table(name, f->number);
    return is_damaged(&l->salvage, name);
}

static bool has_table(const kvi_version *v, uint64_t number)
{
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            if (v->level[level].files[i]->number == number)
                return true;
    return false;
}

/** Formats a key for the log. Bytes that are not text become hexadecimal. */
static const char *show_key(const kvi_lsm *l, kvi_slice key, char out[KVI_SST_KEY_TEXT])
{
    const uint8_t *p = kvi_slice_bytes(key);
    size_t len = 0;

    if (l->store.crypt) /* shows only the length */
        return kvi_sst_key_text(&l->sst, key, out);
    for (size_t i = 0; i < key.len && len + 5 < SHOWN_MAX; i++)
        len += (size_t)snprintf(out + len, SHOWN_MAX - len,
                                p[i] > ' ' && p[i] < 0x7f && p[i] != '%' ? "%c" : "%%%02x", p[i]);
    out[len] = '\0';
    return out;
}

void kvi_lsm_salvage_log_losses(kvi_lsm *l, const kvi_version *v, const kvi_version *left)
{
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            const kvi_version_file *f = v->level[level].files[i];
            char from[KVI_SST_KEY_TEXT], to[KVI_SST_KEY_TEXT];
            kvi_file_name name;

            kvi_file_name_table(name, f->number);
            if (left ? has_table(left, f->number) : !is_damaged(&l->salvage, name))
                continue;
            kvi_os_log(&l->env, KV_LOG_WARN, "salvage-table", kvi_log_text("file", name),
                       kvi_log_text("lost", left ? "all" : "some"),
                       kvi_log_number("entries", f->entries),
                       kvi_log_number("sequence-from", f->seq_min),
                       kvi_log_number("sequence-to", f->seq_max),
                       kvi_log_text("key-from", show_key(l, f->smallest, from)),
                       kvi_log_text("key-to", show_key(l, f->largest, to)));
        }
}

void kvi_lsm_salvage_note_table(void *lsm, uint64_t table)
{
    kvi_lsm *l = lsm;
    kvi_file_name name;

    kvi_file_name_table(name, table);
    if (!is_damaged(&l->salvage, name))
        (void)!kvi_lsm_salvage_accept_loss(l, name,
                                           KV_ECORRUPT); /* without memory the file is not kept */
}

void kvi_lsm_salvage_note_key(kvi_lsm *l, kvi_slice key)
{
    if (KVI_UNLIKELY(l->salvage.guessed) &&
        kvi_slice_eq(key, kvi_keyspace_node_key(kvi_keyspace_is_copy(key))))
        kvi_lsm_set_layout(l, KV_PLACED);
}

int kvi_lsm_salvage_mark_as_copy(kvi_lsm *l)
{
    return l->traits.marks_copies ? kvi_lsm_draw_copy(l, &l->store.copy) : KV_OK;
}

bool kvi_lsm_salvage_keep_file(kvi_lsm *l, const char *name)
{
    char kept[sizeof(kvi_file_name) + sizeof KVI_LSM_KEPT_SUFFIX];

    if (!is_damaged(&l->salvage, name))
        return false;
    (void)snprintf(kept, sizeof kept, "%s" KVI_LSM_KEPT_SUFFIX, name);
    if (l->dir->ops->rename_new(l->dir, name, kept) < 0)
        kvi_os_log(&l->env, KV_LOG_WARN, "damaged-file-not-renamed", kvi_log_text("file", name),
                   kvi_log_text("error", kvi_error_detail()));
    else
        kvi_os_log(&l->env, KV_LOG_INFO, "damaged-file-kept", kvi_log_text("file", kept));
    return true;
}

void kvi_lsm_salvage_report(kvi_lsm *l)
{
    const kvi_version *v = atomic_load(&l->view)->version;
    uint64_t tables = 0, entries = 0;

    if (!l->salvage.begun)
        return;
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            tables++;
            entries += v->level[level].files[i]->entries;
        }
    kvi_os_log(&l->env, KV_LOG_WARN, "store-salvaged", kvi_log_number("losses", l->salvage.losses),
               kvi_log_number("tables", tables), kvi_log_number("entries", entries),
               kvi_log_number("sequence", atomic_load(&l->published)));
}
