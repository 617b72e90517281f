/*
 * See posix.h.
 */
#include <criterion/criterion.h>
#include <dirent.h>
#include <windows.h>

int kvt_posix_only(const char *call, ...)
{
    cr_assert_fail("Windows has no %s(): add the test to tests/windows/left-out.txt", call);
    return -1;
}

int pthread_timedjoin_np(pthread_t thread, void **result, const struct timespec *until)
{
    DWORD left_ms = 1000 * (DWORD)(until->tv_sec + 1 - time(NULL));

    if (WaitForSingleObject(pthread_gethandle(thread), left_ms) == WAIT_TIMEOUT)
        return ETIMEDOUT;
    return pthread_join(thread, result);
}

int kvt_native_trylock(void **mutex)
{
    return TryAcquireSRWLockExclusive((SRWLOCK *)mutex) ? 0 : EBUSY;
}

int kvt_native_unlock(void **mutex)
{
    ReleaseSRWLockExclusive((SRWLOCK *)mutex);
    return 0;
}

/* The linker redirects rename() here, because that of Windows replaces no file. MoveFileEx() does
 * not replace an open file either, so this waits while libkv reads a certificate. */
int __wrap_rename(const char *from, const char *to)
{
    ULONGLONG until_ms = GetTickCount64() + 10000;

    while (!MoveFileExA(from, to, MOVEFILE_REPLACE_EXISTING)) {
        if (GetLastError() != ERROR_ACCESS_DENIED || GetTickCount64() > until_ms)
            return -1;
        SwitchToThread();
    }
    return 0;
}

void *memmem(const void *bytes, size_t len, const void *part, size_t part_len)
{
    for (size_t i = 0; i + part_len <= len; i++)
        if (memcmp((const char *)bytes + i, part, part_len) == 0)
            return (char *)bytes + i;
    return NULL;
}

char *strsep(char **rest, const char *separators)
{
    char *word = *rest;

    if (word && (*rest = strpbrk(word, separators)))
        *(*rest)++ = '\0';
    return word;
}

ssize_t getline(char **line, size_t *cap, FILE *f)
{
    size_t len = 0;

    for (int c = 0; c != '\n' && (c = getc(f)) != EOF;) {
        if (len + 2 > *cap) {
            *cap = 2 * (len + 2);
            *line = realloc(*line, *cap);
            cr_assert_not_null(*line);
        }
        (*line)[len++] = (char)c;
        (*line)[len] = '\0';
    }
    return len > 0 ? (ssize_t)len : -1;
}

int alphasort(const void *a, const void *b)
{
    return strcmp((*(struct dirent *const *)a)->d_name, (*(struct dirent *const *)b)->d_name);
}

int scandir(const char *path, struct dirent ***names, void *filter,
            int (*order)(const void *, const void *))
{
    DIR *dir = opendir(path);
    int count = 0;

    cr_assert(dir && !filter);
    *names = NULL;
    for (const struct dirent *e; (e = readdir(dir)); count++) {
        cr_assert_not_null(*names = realloc(*names, (count + 1) * sizeof **names));
        cr_assert_not_null((*names)[count] = malloc(sizeof *e));
        *(*names)[count] = *e;
    }
    (void)closedir(dir);
    qsort(*names, count, sizeof **names, order);
    return count;
}

static bool matches(const char *pattern, const char *text)
{
    size_t len = *pattern == '[' ? strcspn(pattern, "]") : 0;

    if (*pattern == '*')
        return matches(pattern + 1, text) || (*text && matches(pattern, text + 1));
    if (!pattern[len] || !*text)
        return !*pattern && !*text;
    return (len ? memchr(pattern + 1, *text, len - 1) != NULL : *pattern == *text) &&
           matches(pattern + len + 1, text + 1);
}

int fnmatch(const char *pattern, const char *text, int flags)
{
    (void)flags;
    return !matches(pattern, text);
}

/* parent is empty or ends with a slash. */
static void find_below(const char *parent, const char *pattern, glob_t *found)
{
    size_t len = strcspn(pattern, "/");
    DIR *dir = opendir(*parent ? parent : ".");
    char first[MAX_PATH], path[2 * MAX_PATH];

    if (!dir)
        return;
    (void)snprintf(first, sizeof first, "%.*s", (int)len, pattern);
    for (const struct dirent *e; (e = readdir(dir));) {
        if (e->d_name[0] == '.' || !matches(first, e->d_name))
            continue;
        (void)snprintf(path, sizeof path, "%s%s%.1s", parent, e->d_name, pattern + len);
        if (pattern[len]) {
            find_below(path, pattern + len + 1, found);
            continue;
        }
        found->gl_pathv = realloc(found->gl_pathv, (found->gl_pathc + 1) * sizeof(char *));
        cr_assert_not_null(found->gl_pathv);
        found->gl_pathv[found->gl_pathc++] = strdup(path);
    }
    (void)closedir(dir);
}

static int by_text(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

int glob(const char *pattern, int flags, void *on_error, glob_t *found)
{
    cr_assert(flags == 0 && !on_error);
    *found = (glob_t){0};
    find_below("", pattern, found);
    if (found->gl_pathc == 0)
        return 1;
    qsort(found->gl_pathv, found->gl_pathc, sizeof(char *), by_text);
    return 0;
}

void globfree(glob_t *found)
{
    for (size_t i = 0; i < found->gl_pathc; i++)
        free(found->gl_pathv[i]);
    free(found->gl_pathv);
}
