/*
 * The text of an errno; see the header for the contract.
 *
 * strerror_r() has two forms. With _GNU_SOURCE, which the amalgamation defines and a host's build
 * may define, glibc returns the text and need not fill the buffer. POSIX returns 0 and fills it.
 */
#include "system/os/posix/errno_text.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "system/os/descriptors.h"

static void append_way_out(int errnum, kvi_os_errno_text *to)
{
    size_t len = strlen(to->text), left = sizeof to->text - len;

    if (errnum == EMFILE)
        (void)snprintf(to->text + len, left,
                       "; close some, or raise RLIMIT_NOFILE, which is %" PRIu32,
                       kvi_os_descriptors_max());
    else if (errnum == ENFILE)
        (void)snprintf(to->text + len, left, "; close some, or raise the system's limit");
}

static const char *text_of_posix(int result, const char *buffer)
{
    return result == 0 ? buffer : NULL;
}

static const char *text_of_gnu(const char *result, const char *buffer)
{
    (void)buffer;
    return result;
}

const char *kvi_os_errno_format(int errnum, kvi_os_errno_text *to)
{
    char buffer[sizeof to->text];
    /* The first strerror_r() is not evaluated. Its return type selects the POSIX or the GNU
     * variant. */
    const char *text = _Generic(strerror_r(errnum, buffer, sizeof buffer), int
                                : text_of_posix, default
                                : text_of_gnu)(strerror_r(errnum, buffer, sizeof buffer), buffer);

    if (text)
        (void)snprintf(to->text, sizeof to->text, "%s", text);
    else
        (void)snprintf(to->text, sizeof to->text, "errno %d", errnum);
    append_way_out(errnum, to);
    return to->text;
}
