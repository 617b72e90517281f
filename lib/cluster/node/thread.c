/*
 * The node's own thread; see node.h for the contract.
 */
#include "cluster/node/impl.h"
#include "system/base/check.h"

#define THREAD_BUDGET_NS (2 * KVI_MS_NS)

static void thread_main(void *user)
{
    kvi_node *n = user;

    kvi_mem_enter(n->env->mem);
    while (!atomic_load(&n->stop)) {
        kvi_node_step(n, KVI_OS_NOTIFIER_FOREVER, THREAD_BUDGET_NS);
        if (n->after_step)
            n->after_step(n->user);
    }
    kvi_mem_leave(n->env->mem);
}

int kvi_node_start(kvi_node *n)
{
    int err;

    KVI_ASSERT(!n->threaded);
    atomic_store(&n->stop, false);
    n->threaded = true; /* set first, because the thread may call kvi_node_is_self() */
    err = kvi_os_thread_start(&n->thread, "kv-node", thread_main, n);
    if (err)
        n->threaded = false;
    return err;
}

void kvi_node_stop(kvi_node *n)
{
    if (!n->threaded)
        return;
    KVI_ASSERT(!kvi_node_is_self(n));
    atomic_store(&n->stop, true);
    kvi_node_wake(n);
    kvi_os_thread_join(&n->thread);
    n->threaded = false;
}

bool kvi_node_is_self(const kvi_node *n)
{
    return n->threaded && kvi_os_thread_is_self(&n->thread);
}
