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
#include "engine/manifest/new_file.h"
#include "engine/sstable/table_format.h"
#include "system/base/bytes.h"

#define SHOWN_MAX 80u /* most bytes of a key as printed in a message, including the NUL */

void kvi_lsm_salvage_init(kvi_lsm *l, bool wanted, uint8_t layout)
{
    l->salvage = (kvi_lsm_salvage){.wanted = wanted, .layout = layout};
    kvi_buf_init(&l->salvage.damaged, l->mem);
    kvi_buf_init(&l->salvage.missing, l->mem);
}

void kvi_lsm_salvage_deinit(kvi_lsm *l)
{
    kvi_buf_deinit(&l->salvage.damaged);
    kvi_buf_deinit(&l->salvage.missing);
}

static bool is_damaged(const kvi_lsm_salvage *s, const char *name)
{
    for (size_t at = 0; at < s->damaged.len; at += sizeof(kvi_file_name))
        if (strcmp((const char *)s->damaged.data + at, name) == 0)
            return true;
    return false;
}

int kvi_lsm_salvage_plan_to_keep(kvi_lsm *l, const char *name)
{
    kvi_file_name file = "";

    if (is_damaged(&l->salvage, name))
        return KV_OK;
    (void)snprintf(file, sizeof file, "%s", name);
    return kvi_buf_append(&l->salvage.damaged, file, sizeof file);
}

int kvi_lsm_salvage_accept_loss(kvi_lsm *l, const char *name, int err)
{
    kvi_lsm_salvage *s = &l->salvage;

    if (err != KV_ECORRUPT || !s->wanted)
        return err;
    kvi_os_log(&l->env, KV_LOG_WARN, "salvage-loss", kvi_log_text("error", kvi_error_detail()));
    s->begun = true;
    s->losses++;
    return name ? kvi_lsm_salvage_plan_to_keep(l, name) : KV_OK;
}

bool kvi_lsm_salvage_is_damaged(const kvi_lsm *l, const kvi_version_file *f)
{
    kvi_file_name name;

    kvi_file_name_table(name, f->number);
    return is_damaged(&l->salvage, name);
}

bool kvi_lsm_salvage_has_table(const kvi_version *v, uint64_t number)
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

    if (l->store.crypt) /* for an encrypted store, the text shows only the key's length */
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
            if (left ? kvi_lsm_salvage_has_table(left, f->number) : !is_damaged(&l->salvage, name))
                continue;
            /* If the append runs out of memory, the table just gets no placeholder file. */
            if (left)
                (void)!kvi_buf_append(&l->salvage.missing, &f->number, sizeof f->number);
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
    /* If this runs out of memory, the damaged file is not preserved. */
    if (!is_damaged(&l->salvage, name))
        (void)!kvi_lsm_salvage_accept_loss(l, name, KV_ECORRUPT);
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

/** Writes the placeholder NAME.damaged for a missing table. It has only a footer's magic number,
 *  which proves that the file is the store's, so kv_remove() deletes it. */
static int write_stand_in(kvi_os_dir *dir, uint64_t table)
{
    uint8_t footer[KVI_SST_FOOTER_LEN] = {0};
    kvi_os_file *file;
    kvi_file_name kept;
    int r = kvi_new_file_create(dir, table, &file);

    if (r < 0)
        return r;
    kvi_put_u32(footer + sizeof footer - KVI_LSM_FOOTER_MAGIC, KVI_SST_MAGIC);
    r = file->ops->write(file, 0, footer, sizeof footer);
    if (r == KV_OK)
        r = file->ops->sync(file);
    (void)file->ops->close(file); /* already synced, so an error loses nothing */
    kvi_file_name_kept(kept, table);
    if (r == KV_OK)
        r = kvi_new_file_name(dir, table, kept, NULL);
    if (r < 0)
        kvi_new_file_abandon(dir, table);
    return r;
}

/* The salvage is in force already, so a failure here does not fail the open. If a table exists but
 * could not be opened, it has already been renamed to NAME.damaged, and needs no placeholder. */
void kvi_lsm_salvage_leave_stand_ins(kvi_lsm *l)
{
    const kvi_buf *missing = &l->salvage.missing;
    bool written = false;
    uint64_t table;

    for (size_t at = 0; at < missing->len; at += sizeof table) {
        memcpy(&table, missing->data + at, sizeof table);
        written |= write_stand_in(l->dir, table) == KV_OK;
    }
    if (written)
        (void)!l->dir->ops->sync(l->dir);
}

bool kvi_lsm_salvage_came_back(const kvi_lsm *l, const kvi_dir_entry *f)
{
    const kvi_dir_entry kept = {f->number, KVI_FILE_NAME_IS_KEPT};
    kvi_os_entry now, before;
    kvi_file_name name, kept_name;

    if (f->kind != KVI_FILE_NAME_IS_TABLE)
        return false;
    kvi_dir_entry_name(f, name);
    kvi_dir_entry_name(&kept, kept_name);
    return l->dir->ops->stat(l->dir, kept_name, &before) == KV_OK &&
           before.type == KVI_OS_REGULAR && l->dir->ops->stat(l->dir, name, &now) == KV_OK &&
           now.size >= before.size;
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
