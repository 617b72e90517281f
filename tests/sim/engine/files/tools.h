/*
 * What people and their tools do to the files of a store on a simulated disk: cp, cp -al, rsync,
 * a cleaner. Like those tools, these functions sync nothing. A failure ends the test. One thread.
 */
#ifndef KVT_SIM_FILES_TOOLS_H
#define KVT_SIM_FILES_TOOLS_H

#include "engine/manifest/file_names.h"
#include "sim/sim_fs.h"

#define KVT_FILES_MAX 128u

typedef struct kvt_file {
    kvi_file_name name;
    enum kvi_file_name_kind kind;
    uint64_t number;
    kvi_buf bytes;
} kvt_file;

/** The files of a directory at one moment, in the order of their names, without LOCK. */
typedef struct kvt_files {
    kvt_file at[KVT_FILES_MAX];
    size_t count;
} kvt_files;

/** Replaces *out, which is zeroed or has files, by the files that the directory has now. */
void kvt_files_read(kvt_files *out, kvi_sim_fs *disk, const char *path);
void kvt_files_free(kvt_files *files);
/** Returns NULL if there is no such file. */
const kvt_file *kvt_files_find(const kvt_files *files, const char *name);
bool kvt_file_equals(const kvt_file *a, const kvt_file *b);
/** Returns the name of a file of a that b lacks or has with other bytes, or NULL. */
const char *kvt_files_difference(const kvt_files *a, const kvt_files *b);

/** Writes the first len bytes of f to a new file of its name, as rsync and tar do. in_place: an
 *  existing file is truncated and overwritten instead, as by cp. */
void kvt_tool_copy(kvi_sim_fs *disk, const char *path, const kvt_file *f, size_t len,
                   bool in_place);
/** Writes the bytes of f from this offset on to the file of its name, if that exists. */
void kvt_tool_resume(kvi_sim_fs *disk, const char *path, const kvt_file *f, size_t from);
/** Deletes the file if it exists. */
void kvt_tool_remove(kvi_sim_fs *disk, const char *path, const char *name);
/** Makes the directory `to`, with a hard link to each file of `from`, as cp -al does. */
void kvt_tool_link_all(kvi_sim_fs *disk, const char *from, const char *to);

#endif
