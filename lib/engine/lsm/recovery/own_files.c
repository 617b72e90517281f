/*
 * Tells the files of a store from others; see the header for the contract.
 */
#include "engine/lsm/recovery/own_files.h"

#include "system/base/error.h"
#include "system/base/sort.h"

#define STUB_MAX 3u /* a log truncated to this many bytes or fewer lacks its magic number */

typedef struct classifier {
    const kvi_lsm_known *known;
    /* Ordered array of kvi_dir_entry: the files that CURRENT or the manifest names. */
    kvi_buf named;
    /* The numbers of files that are named like needed logs, but whose contents do not prove that
     * they are this store's logs. uint64_t each, ascending. */
    kvi_buf logs;
    kvi_dir_listing *own;
} classifier;

static int add(kvi_buf *files, enum kvi_file_name_kind kind, uint64_t number)
{
    const kvi_dir_entry f = {number, kind};

    return kvi_buf_append(files, &f, sizeof f);
}

static int collect_named(classifier *s)
{
    const kvi_manifest_state *state = s->known->state;
    const kvi_version *v = state ? state->version : NULL;
    int err = add(&s->named, KVI_FILE_NAME_IS_MANIFEST, s->known->manifest_no);

    if (!err && state)
        err = add(&s->named, KVI_FILE_NAME_IS_LOG, state->closed.last_log);
    if (!err && state)
        err = add(&s->named, KVI_FILE_NAME_IS_LOG, state->closed.newest_log);
    if (!err && state && state->has_log)
        err = add(&s->named, KVI_FILE_NAME_IS_LOG, state->min_log);
    if (!err && state)
        err = add(&s->named, KVI_FILE_NAME_IS_CURRENT, 0);
    for (uint32_t level = 0; v && level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; !err && i < v->level[level].count; i++)
            err = add(&s->named, KVI_FILE_NAME_IS_TABLE, v->level[level].files[i]->number);
    if (!err)
        kvi_sort(s->named.data, s->named.len / sizeof(kvi_dir_entry), sizeof(kvi_dir_entry),
                 kvi_dir_entry_cmp);
    return err;
}

static bool is_named(const classifier *s, const kvi_dir_entry *f)
{
    return kvi_dir_entries_have((const void *)s->named.data, s->named.len / sizeof *f, f);
}

static bool may_be_needed_log(const kvi_lsm_known *known, const kvi_dir_entry *f)
{
    return f->kind == KVI_FILE_NAME_IS_LOG && (!known->state || f->number >= known->state->min_log);
}

/** Returns whether the file may be ignored although reading it has failed with err. */
static bool can_pass_over(const kvi_lsm_known *known, const kvi_dir_entry *f, int err)
{
    if (err != KV_EIO && err != KV_EACCES)
        return err == KV_ENOENT;
    if (f->kind == KVI_FILE_NAME_IS_TABLE)
        return known->whole;
    if (err == KV_EACCES) /* examine_log() reads the file again if it may be a needed log */
        return true;
    return f->kind == KVI_FILE_NAME_IS_MANIFEST ? known->whole : !may_be_needed_log(known, f);
}

static int classify_file(classifier *s, const kvi_dir_entry *f)
{
    bool own = is_named(s, f);
    int err = own ? KV_OK : kvi_lsm_file_prove(&s->known->prover, f, &own);

    if (err && !can_pass_over(s->known, f, err))
        return err;
    if (own)
        return add(&s->own->bytes, f->kind, f->number);
    if (s->known->state && may_be_needed_log(s->known, f))
        return kvi_buf_append(&s->logs, &f->number, sizeof f->number);
    return KV_OK;
}

/* --- logs without proof ------------------------------------------------------------------- */

/** Returns whether the store may have given this number to a log. No two files share a number. */
static bool is_possible_log(const classifier *s, uint64_t number)
{
    if (number > KVI_LSM_LOG_DISTANCE_MAX &&
        number - KVI_LSM_LOG_DISTANCE_MAX >
            kvi_max_u64(s->own->highest, s->known->state->next_file))
        return false;
    for (size_t i = 0; i < s->own->count; i++)
        if (s->own->files[i].number == number)
            return false;
    return true;
}

/** Returns whether the oldest needed log has this number. Before the first flush, the oldest log
 *  has the first file number that the manifest has not used. */
static bool is_oldest_log(const kvi_lsm_known *known, uint64_t number)
{
    const kvi_manifest_state *state = known->state;

    return known->logged && number == (state->min_log ? state->min_log : state->next_file);
}

/** Examines a file that is named like a needed log, but has no valid header. Adds it to the store's
 *  files, notes that its owner is unclear, or ignores it as another program's file. The size helps
 *  to decide, because a log consists of whole pages, and keeps its size if it is overwritten. A
 *  symbolic link to a file of such a size makes the open fail, because a writer that ignored the
 *  link would lose writes that readers still see. */
static int examine_log(classifier *s, uint64_t number)
{
    const kvi_lsm_prover *p = &s->known->prover;
    kvi_os_entry entry;
    kvi_file_name name;
    bool own = false;
    int err;

    if (!is_possible_log(s, number))
        return KV_OK;
    kvi_file_name_log(name, number);
    err = p->dir->ops->stat(p->dir, name, &entry);
    if (err || (entry.type != KVI_OS_REGULAR && entry.size <= KVI_JOURNAL_HEADER_LEN))
        return err;
    if (entry.size > STUB_MAX && entry.size % KVI_JOURNAL_HEADER_LEN != 0 &&
        (entry.type != KVI_OS_REGULAR || !is_oldest_log(s->known, number)))
        return KV_OK;
    if (entry.size > KVI_JOURNAL_HEADER_LEN)
        err = kvi_lsm_file_prove_headless(p, number, &own);
    if (err)
        return err;
    if (!own) {
        s->own->ambiguous = number;
        return KV_OK;
    }
    err = add(&s->own->bytes, KVI_FILE_NAME_IS_LOG, number);
    kvi_dir_listing_sort(s->own);
    return err;
}

static int classify(classifier *s, const kvi_dir_listing *all)
{
    int err = collect_named(s);

    for (size_t i = 0; !err && i < all->count; i++)
        err = classify_file(s, &all->files[i]);
    kvi_dir_listing_sort(s->own);
    for (size_t at = 0; !err && at < s->logs.len; at += sizeof(uint64_t)) {
        uint64_t number;

        memcpy(&number, s->logs.data + at, sizeof number);
        err = examine_log(s, number);
    }
    return err;
}

int kvi_lsm_own_files_read(kvi_dir_listing *out, const kvi_lsm_known *known)
{
    const kvi_mem *mem = known->prover.mem;
    kvi_dir_listing all, own;
    classifier s = {.known = known, .own = &own};
    int err = kvi_dir_listing_read(&all, mem, known->prover.dir);

    if (err)
        return err;
    kvi_dir_listing_init(&own, mem);
    kvi_buf_init(&s.named, mem);
    kvi_buf_init(&s.logs, mem);
    err = classify(&s, &all);
    kvi_buf_deinit(&s.named);
    kvi_buf_deinit(&s.logs);
    kvi_dir_listing_free(&all);
    kvi_dir_listing_free(err ? &own : out);
    if (!err)
        *out = own;
    return err;
}
