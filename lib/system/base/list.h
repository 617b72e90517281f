/*
 * An intrusive, circular, doubly linked list. The node is embedded in the listed struct, so linking
 * cannot fail. The owner of the list synchronizes access. A node is on at most one list at a time.
 * An unlinked node points to itself.
 */
#ifndef KVI_BASE_LIST_H
#define KVI_BASE_LIST_H

#include "system/base/base.h"

/* A link points to a head or to a node, which are members of different structs. So the type of the
 * surrounding struct must not tell the compiler that two links are distinct. Without KVI_MAY_ALIAS,
 * gcc 12 concludes that unlinking a node cannot change `s->list.next`, and reads it only once. */
typedef struct KVI_MAY_ALIAS kvi_list {
    struct kvi_list *next, *prev;
} kvi_list;

static inline void kvi_list_init(kvi_list *l)
{
    l->next = l->prev = l;
}

static inline bool kvi_list_empty(const kvi_list *l)
{
    return l->next == l;
}

static inline void kvi_list_push_back(kvi_list *l, kvi_list *node)
{
    node->prev = l->prev;
    node->next = l;
    l->prev->next = node;
    l->prev = node;
}

static inline void kvi_list_remove(kvi_list *node)
{
    node->prev->next = node->next;
    node->next->prev = node->prev;
    kvi_list_init(node);
}

/** Appends all nodes of `from` to the list `to`. `from` is empty afterwards. */
static inline void kvi_list_move(kvi_list *to, kvi_list *from)
{
    if (kvi_list_empty(from))
        return;
    from->next->prev = to->prev;
    to->prev->next = from->next;
    from->prev->next = to;
    to->prev = from->prev;
    kvi_list_init(from);
}

/** Returns the struct that contains the first node. The list must not be empty. */
#define KVI_LIST_FIRST(l, type, member) KVI_CONTAINER_OF((l)->next, type, member)

/* NOLINTBEGIN(bugprone-macro-parentheses): these macros declare n. */
/** Iterates over the list. The body must not unlink n. */
#define KVI_LIST_EACH(n, l) for (kvi_list *n = (l)->next; n != (l); n = n->next)

/** Like KVI_LIST_EACH(), but the body may unlink and free n. It must not unlink n's successor. */
#define KVI_LIST_EACH_SAFE(n, l) \
    for (kvi_list *n = (l)->next, *n##_next; n != (l) && (n##_next = n->next); n = n##_next)
/* NOLINTEND(bugprone-macro-parentheses) */

#endif
