/*
 * The rights of a private directory or file on Windows; see fs_impl.h for the contract.
 */
#include "system/os/windows/fs_impl.h"

#include <sddl.h>
#include <stdio.h>

/* The access rights of a private directory, in SDDL. The directory inherits no rights, and its
 * files inherit full access. %s is the user. */
#define PRIVATE_RIGHTS "D:P(A;OICI;FA;;;SY)(A;OICI;FA;;;BA)(A;OICI;FA;;;%s)"
#define SID_TEXT_MAX   192u

/* Finds the user of the process. The caller frees *sid by LocalFree(). */
static DWORD find_user(char **sid)
{
    struct {
        TOKEN_USER token;
        char sid[SECURITY_MAX_SID_SIZE];
    } user;
    DWORD len, error;
    HANDLE token;

    if (!OpenProcessToken(GetCurrentProcess(), TOKEN_QUERY, &token))
        return GetLastError();
    error = kvi_os_win_result(GetTokenInformation(token, TokenUser, &user, sizeof user, &len) &&
                              ConvertSidToStringSidA(user.token.User.Sid, sid));
    (void)CloseHandle(token);
    return error;
}

DWORD kvi_os_win_private_rights(SECURITY_ATTRIBUTES *out)
{
    char text[sizeof PRIVATE_RIGHTS + SID_TEXT_MAX], *sid = NULL;
    DWORD error = find_user(&sid);

    *out = (SECURITY_ATTRIBUTES){sizeof *out, NULL, FALSE};
    if (!sid)
        return error;
    (void)snprintf(text, sizeof text, PRIVATE_RIGHTS, sid);
    (void)LocalFree(sid);
    return kvi_os_win_result(ConvertStringSecurityDescriptorToSecurityDescriptorA(
        text, SDDL_REVISION_1, &out->lpSecurityDescriptor, NULL));
}
