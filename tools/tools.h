/*
 * What kv-dump, kv-salvage and kvctl share: they open stores that other programs have written, and
 * create stores from dumps.
 *
 * 1. A function that returns int returns a code of libkv, and sets kv_error_detail().
 * 2. A load that fails leaves no store.
 *
 * Only for the main thread.
 */
#ifndef TOOLS_H
#define TOOLS_H

#include <kv.h>
#include <stdbool.h>
#include <stdio.h>

/* The least memory budget that takes every value. A store uses only what it needs of it. */
#define TOOL_MEMORY    ((size_t)512 << 20)
/* Less than the default budget allows, so that a host with that budget can read the log. */
#define TOOL_LOG_LIMIT ((uint64_t)16 << 20)

/** Prints usage, or the name and version, if an argument asks for it. Returns whether it has. */
bool tool_answers(int argc, char **argv, const char *name, const char *usage);

/** Removes the first argument `name` after argv[0]. Returns whether there was one. */
bool tool_take_flag(int *argc, char **argv, const char *name);

/** Removes "NAME VALUE" or "NAME=VALUE" in the same way. Returns VALUE, or NULL. */
const char *tool_take_value(int *argc, char **argv, const char *name);

#define TOOL_KEY_MAX 256

/** The key of an encrypted store. Starts as {0}. */
typedef struct tool_key {
    size_t len;
    unsigned char bytes[TOOL_KEY_MAX + 1]; /* the last shows that a file is too long */
} tool_key;

/** Returns the path in KVCTL_STORE_KEY_FILE, or NULL. */
const char *tool_key_variable(void);

/** Reads a file into key, unless key is set. Returns false after a failure, and sets errno. */
bool tool_read_key(const char *path, tool_key *key);
void tool_wipe_key(tool_key *key);

/** Sets *file, a field of kv_options, to path, which may be NULL. If path is a pipe, reads it into
 *  key and points *bytes at that instead, because a tool may open its store several times. */
int tool_use_key(const char *path, tool_key *key, const char **file, kv_slice *bytes);

/** Returns whether a tool shows this event of libkv without being asked to. */
bool tool_shows_event(int level, const char *message);

/** Like kv_open() of a directory. If options.memory is 0, the budget is TOOL_MEMORY, or as much
 *  more as a read-only store needs for its log. */
int tool_open(const char *dir, kv_options options, kv **out);

/** If other users can access the files of the store in dir, adds KV_USE_UMASK to *options, and sets
 *  the umask of the process so that new files get the same mode. */
void tool_keep_modes(const char *dir, kv_options *options);

/** Returns the size of the largest table in dir, or 0 if none is found. */
uint64_t tool_largest_table(const char *dir);

/** Like tool_open() with KV_READ_ONLY, or with KV_FROZEN if the directory is in use. Sets *frozen
 *  to whether it is. frozen may be NULL. The store has no threads: it is for the blocking calls of
 *  one thread. */
int tool_open_to_read(const char *dir, kv_options options, kv **out, bool *frozen);

/** Returns whether dir is known to have no store. */
bool tool_lacks_store(const char *dir);

/** Like tool_open() with KV_MUST_CREATE. A failure removes the store that it has begun. */
int tool_create(const char *dir, kv_options options, kv **out);

/** Removes a closed store that this process has created, and dir itself unless keeps_dir. */
int tool_remove(const char *dir, bool keeps_dir);

/** A dump that is being read. The caller sets the first five fields, and zeroes the rest. */
typedef struct tool_input {
    FILE *file;
    void (*progress)(uint64_t done, uint64_t total); /* in bytes; may be NULL */
    uint64_t total;                                  /* only for progress */
    bool is_alone;                                   /* refuse input that goes on after the dump */
    kv_differs_fn *differs; /* if set, existing keys are kept; its `user` is this struct */
    uint64_t done;
    /* The head is read ahead, because a new store needs the dump's policy. */
    char head[KV_DUMP_HEAD];
    size_t head_len, head_at;
} tool_input;

/** kv_load() or kv_load_missing() from a tool_input. KV_ECORRUPT if in->is_alone does not hold. */
int tool_load_into(kv *db, tool_input *in, kv_dump_report *report);

/**
 * Creates a store in dir from a dump. options: as for tool_open(), with the layout and without a
 * policy. Sets *policy, which was set up by KV_POLICY_INIT, to that of the default keyspace. If
 * the caller has set its mode to KV_SERIALIZABLE, that replaces the mode in the dump.
 *
 * A directory that does not exist is filled under another name, and then renamed, so not even a
 * crash leaves a part of the data there. One that exists may be a mount point, or have other files;
 * it is filled in place. From this call on, SIGINT, SIGTERM and SIGHUP only make the load fail.
 */
int tool_load(const char *dir, kv_options options, tool_input *in, kv_policy *policy,
              kv_dump_report *report);

/** Like fsync(), also in its result. On macOS that call leaves the data in the disk's cache. */
int tool_sync(int fd);

/** Syncs the open file fd, which is at path, and its directory. It skips what cannot be synced,
 *  such as a pipe. Returns 0, or -1 and sets errno. */
int tool_sync_file(int fd, const char *path);

#endif
