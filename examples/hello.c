#include <kv.h>
#include <stdio.h>
#include <stdlib.h>

static void check(int err)
{
    if (err != KV_OK) {
        fprintf(stderr, "%s: %s\n", kv_strerror(err), kv_error_detail());
        exit(1);
    }
}

int main(void)
{
    kv *db;
    kv_result r = KV_RESULT_INIT;

    check(kv_open("data", NULL, &db));
    check(kv_put(db, "hello", 5, "world", 5, NULL, NULL));
    check(kv_get(db, "hello", 5, NULL, &r));
    printf("%.*s\n", (int)r.values->len, (const char *)r.values->data);
    kv_result_free(&r);
    check(kv_close(db));
    return 0;
}
