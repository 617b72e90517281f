/*
 * The event loop and the threads of the TCP transport on Windows; see tcp/system.h for the
 * contract. libuv waits at a completion port, which no other loop can poll.
 */
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#include <process.h>

/* Also starts Winsock, for the life of the process. */
int kvi_tcp_system_loop_init(uv_loop_t *loop)
{
    return uv_loop_init(loop);
}

/* Windows does not fork. */
void kvi_tcp_system_loop_own(uv_loop_t *loop, int yes)
{
    (void)loop;
    (void)yes;
}

void kvi_tcp_system_loop_wake(uv_async_t *wakeup)
{
    (void)uv_async_send(wakeup);
}

static void end_wait(uv_timer_t *alarm)
{
    uv_stop(alarm->loop);
}

/* Only the loop itself can wait for its events, and not for less than a millisecond. */
void kvi_tcp_system_loop_wait(uv_loop_t *loop, uint64_t timeout_ns)
{
    kv_tcp *t = CONTAINING_RECORD(loop, kv_tcp, loop);

    (void)timeout_ns;
    uv_update_time(loop);
    (void)uv_timer_start(&t->alarm, end_wait, 1, 0);
    (void)uv_run(loop, UV_RUN_ONCE);
    (void)uv_timer_stop(&t->alarm);
}

/* The cast of fn is safe: 64-bit Windows has one calling convention, in which a caller may ignore a
 * pointer result. */
bool kvi_tcp_thread_start(void *(*fn)(void *arg), void *arg, uv_thread_t *joinable)
{
    HANDLE thread =
        (HANDLE)_beginthreadex(NULL, 0, (unsigned (*)(void *))(void (*)(void))fn, arg, 0, NULL);

    static_assert(sizeof(void *) == 8, "libkv needs a Windows with 64 bits");
    if (joinable)
        *joinable = thread;
    else if (thread)
        (void)CloseHandle(thread);
    return thread != NULL;
}

/* The first versions of Windows 10 lack SetThreadDescription(), so it is looked up. */
void kvi_tcp_thread_begin(const char *name)
{
    FARPROC found = GetProcAddress(GetModuleHandleW(L"kernel32"), "SetThreadDescription");
    WCHAR wide[16];

    if (found && MultiByteToWideChar(CP_UTF8, 0, name, -1, wide, ARRAYSIZE(wide)))
        (void)((HRESULT(*)(HANDLE, const WCHAR *))(void (*)(void))found)(GetCurrentThread(), wide);
}

void kvi_tcp_keep_library(void)
{
    static const WCHAR in_library = 0;
    HMODULE library;

    (void)GetModuleHandleExW(GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS | GET_MODULE_HANDLE_EX_FLAG_PIN,
                             &in_library, &library);
}

#endif
