/*
 * The signals that a thread of the library blocks; see the header for the contract.
 */
#include "system/base/posix/extensions.h"

#include "system/os/posix/signal_mask.h"

#include <dlfcn.h>
#include <string.h>

/* The Mono runtime is either a part of the executable, which then exports Mono's functions, or a
 * shared library. A game engine may load that library with RTLD_LOCAL, which hides its symbols. So
 * the library is recognized by its file name. */
static bool is_code_of_mono(const void *address)
{
    Dl_info object, runtime;
    const char *name;
    const void *call;

    if (!dladdr(address, &object) || !object.dli_fname)
        return false;
    name = strrchr(object.dli_fname, '/');
    if (name && (strstr(name, "/libmono-") || strstr(name, "/libmonosgen") ||
                 strstr(name, "/libmonoboehm") || strstr(name, "/libmonobdwgc")))
        return true;
    call = dlsym(RTLD_DEFAULT, "mono_thread_attach");
    if (!call)
        /* Clear the error, so that the application's dlerror() does not report it. */
        (void)dlerror();
    return call && dladdr(call, &runtime) && runtime.dli_fbase == object.dli_fbase;
}

static void unblock_if_mono_handles(sigset_t *blocked, int number)
{
    struct sigaction action;
    const void *handler;

    /* sa_handler shares its memory with sa_sigaction on all supported systems. */
    if (sigaction(number, NULL, &action) != 0 || action.sa_handler == SIG_DFL ||
        action.sa_handler == SIG_IGN)
        return;
    memcpy(&handler, &action.sa_handler, sizeof handler);
    if (is_code_of_mono(handler))
        (void)sigdelset(blocked, number);
}

void kvi_os_signal_mask_fill(sigset_t *blocked)
{
    static const int crashes[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGTRAP, SIGSYS, SIGABRT};

    (void)sigfillset(blocked);
    for (size_t i = 0; i < sizeof crashes / sizeof crashes[0]; i++)
        (void)sigdelset(blocked, crashes[i]);
    /* The Mono runtime uses some of these signals. Which ones depends on its version, its garbage
     * collector and the system. */
    unblock_if_mono_handles(blocked, SIGXCPU);
    unblock_if_mono_handles(blocked, SIGXFSZ);
#ifdef SIGPWR
    unblock_if_mono_handles(blocked, SIGPWR);
#endif
#ifdef SIGRTMIN
    for (int number = SIGRTMIN; number <= SIGRTMAX; number++)
        unblock_if_mono_handles(blocked, number);
#endif
}
