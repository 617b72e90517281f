/*
 * The options of kv_open(), checked and with all defaults filled in. The functions have no side
 * effects.
 *
 * A store with a network is a cluster node. Otherwise kv_options.layout decides or, if that is not
 * set, the layout that the store was created with. Options that only cluster nodes support are
 * refused unless a network or the layout asks for a node. So whether options are valid never
 * depends on the data on disk.
 */
#ifndef KVI_API_OPTIONS_H
#define KVI_API_OPTIONS_H

#include "engine/crypt/crypt.h"
#include "system/base/base.h"

#define KVI_API_MEMORY_DEFAULT      ((size_t)64 << 20)
#define KVI_API_MEMORY_MIN          ((size_t)4 << 20)
#define KVI_API_MEMORY_MIN_ALONE    ((size_t)1 << 20) /* for a standalone store on a disk */
#define KVI_API_DISK_MIN            (UINT64_C(256) << 10)
#define KVI_API_WRITE_RATE_MIN      (UINT64_C(64) << 10)
#define KVI_API_TRANSFER_RATE_MIN   (UINT64_C(64) << 10)
#define KVI_API_LOG_LIMIT_MIN       (UINT64_C(1) << 20)
#define KVI_API_WORKERS_DEFAULT     2u
#define KVI_API_COMPRESSION_DEFAULT 1
#define KVI_API_COMPRESSION_MAX     19
#define KVI_API_WEIGHT_DEFAULT      100u
#define KVI_API_ADDRESS_MAX         255u
#define KVI_API_ZONE_MAX            63u
#define KVI_API_MESSAGE_MIN         1200u /* smallest kv_transport.max_message */

/** The resolved options. Pointers are borrowed from the caller's options. */
typedef struct kvi_api_settings {
    size_t memory;
    uint64_t disk, write_rate, log_limit; /* 0: no limit */
    unsigned workers;                     /* may be 0 only if the store is stepped */
    uint32_t tables_open;                 /* kvi_lsm_options.tables_open */
    int compression;
    uint8_t durability;   /* KV_MEMORY, KV_OS, KV_DISK */
    uint8_t layout;       /* layout that the store must have; KV_LAYOUT_DEFAULT: any */
    uint8_t table_format; /* kvi_lsm_options.table_format */
    bool may_create, must_create;
    bool default_durability; /* the application has not chosen a durability */
    bool read_only;          /* durability is then KV_MEMORY, and the store is never created */
    bool frozen;             /* KV_FROZEN; implies read_only */
    bool salvage;            /* KV_SALVAGE */
    bool use_umask;          /* KV_USE_UMASK */
    bool map_files;          /* KV_MAP_FILES */
    bool stepped;            /* the application runs the store, with kv_step() */
    bool callbacks_in_step;  /* kv_step() runs the callbacks; always true if stepped */
    kvi_crypt_keys keys;
    const kv_policy *policy; /* NULL: not set */
    const kv_allocator *allocator;
    kv_log_fn *log;
    kv_merge_fn *merge;
    void *user;
    uint32_t timeout_ms; /* default timeout of a cluster node's calls */
    /* The remaining options are for the node. Without a network, all except `create` and
     * `logs_requests` keep their defaults. */
    bool has_network; /* the store listens, or is a client */
    bool create, trusted, restored, new_cluster, rejoins, logs_requests;
    const kv_transport *transport; /* if NULL, a network uses TCP with the next three fields */
    const kv_tls *tls;
    kv_slice cluster_key;
    const char *cluster_key_file;
    const char *listen, *advertise, *zone, *checkpoint_dir;
    const char *client_listen;            /* NULL: the node is no gateway */
    const kv_transport *client_transport; /* TCP for client_listen, once it was created */
    const char *const *seeds;
    size_t seed_count;
    uint16_t weight;
    uint64_t transfer_rate; /* 0: no limit */
    bool client;            /* KV_CLIENT; weight is 0 */
    /* Converted copies of the structs of a program compiled with an older kv.h. policy, allocator
     * and transport may point to them, so this struct must not be copied. */
    struct {
        kv_policy policy;
        kv_allocator allocator;
        kv_transport transport;
    } own;
} kvi_api_settings;

/** Checks and resolves the options o (NULL: all defaults) for a store at path (NULL: in memory).
 *  KV_EINVAL: the error detail names the field. KV_ENOTSUP: the error detail names an option that
 *  this version or this build lacks. */
int kvi_api_options_resolve(const char *path, const kv_options *o, bool has_cluster,
                            kvi_api_settings *out) KVI_NODISCARD;

/** Checks kv_options.memory. If `alone` is set, applies the lower minimum for a standalone store on
 *  a disk. Fails with KV_EINVAL. */
int kvi_api_check_memory(size_t memory, bool alone) KVI_NODISCARD;

#endif
