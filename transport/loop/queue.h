/*
 * Messages in transit, and the first-in, first-out queues that hold them. A part of loop.c. No
 * locks, no allocations.
 *
 * A message belongs to exactly one queue, or to the caller that took it out.
 */
#ifndef KVI_LOOP_QUEUE_H
#define KVI_LOOP_QUEUE_H

#include <stddef.h>

/** One allocation: the sender's address with its NUL, then the message's bytes. */
struct message {
    struct message *next;
    size_t from_size; /* size of the address, with its NUL */
    size_t len;       /* length of the message */
    char data[];
};

struct queue {
    struct message *head;
    struct message **tail; /* where the next message is linked */
};

static inline void queue_init(struct queue *q)
{
    q->head = NULL;
    q->tail = &q->head;
}

static inline void queue_put(struct queue *q, struct message *m)
{
    m->next = NULL;
    *q->tail = m;
    q->tail = &m->next;
}

/** Removes and returns the first message, or returns NULL. */
static inline struct message *queue_take(struct queue *q)
{
    struct message *m = q->head;

    if (m) {
        q->head = m->next;
        if (!q->head)
            q->tail = &q->head;
    }
    return m;
}

/** Appends all messages of `from` to `to`. */
static inline void queue_move(struct queue *to, struct queue *from)
{
    if (!from->head)
        return;
    *to->tail = from->head;
    to->tail = from->tail;
    queue_init(from);
}

#endif
