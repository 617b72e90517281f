/*
 * A thread on Windows; see os/thread.h for the contract. It is created suspended, so its id is
 * stored before it runs.
 */
#include "system/os/thread.h"

#include <process.h>
#include <stdlib.h>
#include <string.h>

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/windows/error_text.h"

typedef HRESULT describe_fn(HANDLE thread, const WCHAR *text);

/* The first versions of Windows 10 lack SetThreadDescription(), so it is looked up. */
static void set_name(HANDLE thread, const char *name)
{
    FARPROC found = GetProcAddress(GetModuleHandleW(L"kernel32"), "SetThreadDescription");
    WCHAR wide[KVI_OS_THREAD_NAME_MAX + 1];

    if (found && MultiByteToWideChar(CP_UTF8, 0, name, -1, wide, KVI_OS_THREAD_NAME_MAX + 1))
        (void)((describe_fn *)(void (*)(void))found)(thread, wide);
}

static unsigned run_thread(void *arg)
{
    const kvi_os_thread *t = arg;

    t->fn(t->user);
    return 0;
}

int kvi_os_thread_create(kvi_os_thread *t, const char *name, void (*fn)(void *user), void *user)
{
    kvi_os_win_cause cause;

    KVI_ASSERT(fn && strlen(name) <= KVI_OS_THREAD_NAME_MAX);
    t->fn = fn;
    t->user = user;
    t->native.handle =
        (HANDLE)_beginthreadex(NULL, 0, run_thread, t, CREATE_SUSPENDED, &t->native.id);
    if (!t->native.handle)
        return kvi_error_set(KV_ENOMEM, "cannot start a thread: %s",
                             kvi_os_win_error_text(_doserrno, &cause));
    set_name(t->native.handle, name);
    kvi_os_event_init(&t->ready);
    kvi_os_event_set(&t->ready, KV_OK);
    (void)ResumeThread(t->native.handle);
    return KV_OK;
}

void kvi_os_thread_join(kvi_os_thread *t)
{
    DWORD result;

    KVI_ASSERT(!kvi_os_thread_is_self(t));
    result = WaitForSingleObject(t->native.handle, INFINITE);
    KVI_ASSERT(result == WAIT_OBJECT_0);
    (void)CloseHandle(t->native.handle);
}

bool kvi_os_thread_is_self(const kvi_os_thread *t)
{
    return GetCurrentThreadId() == t->native.id;
}

bool kvi_os_thread_barrier(void)
{
    kvi_os_thread_fence();
    return true;
}

/* The affinity mask is 0 if the process has threads in several groups of processors. */
bool kvi_os_thread_is_parallel(void)
{
    DWORD_PTR own = 0, all;

    (void)GetProcessAffinityMask(GetCurrentProcess(), &own, &all);
    return own == 0 || (own & (own - 1)) != 0;
}
