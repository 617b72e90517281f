/*
 * Recognizes inputs that are not text, such as workbooks and the files of databases, so that the
 * message can say how to convert them.
 */
#ifndef KVCTL_RECORD_FOREIGN_H
#define KVCTL_RECORD_FOREIGN_H

#include <kv.h>

/* Returns the end of the sentence "the file is ...", or NULL if the input may be text. head has its
   first bytes. fd may be a directory, a pipe or -1, and keeps its position. */
const char *foreign_kind(int fd, kv_slice head);

#endif
