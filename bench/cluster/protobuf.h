/*
 * Writes and reads the two kinds of fields that etcd's messages need from Protocol Buffers
 * (https://protobuf.dev/programming-guides/encoding/): numbers, and bytes or messages. Pure.
 */
#ifndef BENCH_CLUSTER_PROTOBUF_H
#define BENCH_CLUSTER_PROTOBUF_H

#include <kv.h>

#define PROTOBUF_BYTES_MAX 4096u

/** A message that is being written. The caller knows that it fits. */
typedef struct protobuf {
    size_t len;
    unsigned char bytes[PROTOBUF_BYTES_MAX];
} protobuf;

void protobuf_add_number(protobuf *m, unsigned field, uint64_t number);
void protobuf_add_bytes(protobuf *m, unsigned field, const void *bytes, size_t len);

/** Begins a field that is a message. protobuf_close() takes the result, and ends the field. */
size_t protobuf_open(protobuf *m, unsigned field);
void protobuf_close(protobuf *m, size_t opened);

/** Returns the bytes of the next such field, and moves *rest behind it. Their data is NULL if there
 *  is none. */
kv_slice protobuf_next(kv_slice *rest, unsigned field);

/** Return the first such field. An absent one is empty or 0. */
kv_slice protobuf_bytes(kv_slice message, unsigned field);
uint64_t protobuf_number(kv_slice message, unsigned field);

#endif
