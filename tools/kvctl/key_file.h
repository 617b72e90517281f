/*
 * A file of cluster keys as lines that a command can edit. kv_tcp_new(3) has the format. The rules
 * of kvctl.h hold.
 *
 * 1. A line keeps its bytes, and the file its encoding. A file that is not text has one key, and
 *    becomes the line "hex:…".
 * 2. libkv decides whether a file is valid: it reads the old file first, and the new one before
 *    that gets its name.
 * 3. No message quotes a key.
 */
#ifndef KVCTL_KEY_FILE_H
#define KVCTL_KEY_FILE_H

#include "kvctl.h"

typedef struct key_line {
    uint16_t *units; /* bytes, or units of UTF-16; with the line end, if the line has one */
    size_t len;
    char *key;  /* its bytes in hexadecimal, so equal keys are equal texts; NULL: it has no key */
    char *role; /* what follows the key; "": nothing */
} key_line;

/** Starts as {0}. */
typedef struct key_file {
    const char *path;
    const char *mark; /* the byte order mark, or "" */
    key_line *lines;
    size_t count;
} key_file;

/** The caller frees the file, also after a failure. path must outlive it. */
int key_file_read(key_file *file, const char *path);
void key_file_free(key_file *file);

/** Returns the index of the first line with this key, or with any key if key is NULL. Returns
 *  file->count if there is none. */
size_t key_file_find(const key_file *file, const char *key);

/** Appends a line that has a key. It may be from a file with another encoding. */
void key_file_append(key_file *file, const key_line *line);
void key_file_remove(key_file *file, size_t index);

/** Changes a file that has been read. Sets *changed if it has. */
typedef int key_file_edit_fn(key_file *file, void *user, bool *changed);

/** Reads the file, calls edit, and replaces the file in one step, with its mode, owner and group,
 *  and on Linux its access control list. A symbolic link stays, and leads to the new file. Edits of
 *  one file wait for each other. */
int key_file_edit(const char *path, key_file_edit_fn *edit, void *user);

#endif
