/*
 * Encodes and decodes the payloads of manifest records: edits and whole states (format:
 * manifest_format.h). Pure, except for memory allocation.
 */
#ifndef KVI_MANIFEST_MANIFEST_RECORD_H
#define KVI_MANIFEST_MANIFEST_RECORD_H

#include "engine/manifest/manifest.h"

/** Appends the payload for e to out. *count: the number of its fields, 0 if e changes nothing.
 *  Returns KV_ENOMEM, or KV_ETOOBIG above KVI_JOURNAL_PAYLOAD_MAX. On failure out may have
 *  grown. */
int kvi_manifest_encode_edit(const kvi_version_edit *e, kvi_buf *out, uint32_t *count)
    KVI_NODISCARD;

/** Like kvi_manifest_encode_edit(), but for the whole state: the first record of a manifest. */
int kvi_manifest_encode_state(const kvi_manifest_state *s, kvi_buf *out, uint32_t *count)
    KVI_NODISCARD;

/** Returns an upper bound of the size of a new manifest for v, without the zeros at its end. */
uint64_t kvi_manifest_state_max_len(const kvi_version *v);

/** A decoded record. */
typedef struct kvi_manifest_record {
    kvi_version_edit edit; /* owned: freed by kvi_version_edit_deinit() */
    bool has_store;        /* the layout and the seeds of store are set */
    kvi_manifest_store store;
} kvi_manifest_record;

/** Decodes a payload of count fields. The file objects of added tables get the callback on_obsolete
 *  and its argument `user`. Returns KV_ECORRUPT, KV_EFORMAT or KV_ENOMEM. Checks each table only in
 *  isolation. Whether the edit fits a version is checked when it is applied. */
int kvi_manifest_decode(const kvi_mem *mem, kvi_slice payload, uint32_t count,
                        kvi_version_obsolete_fn *on_obsolete, void *user, kvi_manifest_record *out)
    KVI_NODISCARD;

#endif
