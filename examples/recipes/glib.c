/*
 * A store as a source of GLib's main loop. The program makes a put, and ends the loop in its
 * callback.
 */
#include <glib.h>

#include "recipe.h"

typedef struct store_source {
    GSource source;
    kv *db;
} store_source;

static gboolean dispatch(GSource *source, GSourceFunc callback, gpointer user)
{
    (void)callback, (void)user;
    MUST(kv_step(((store_source *)source)->db, NS_PER_MS));
    return G_SOURCE_CONTINUE;
}

/* GLib calls this before each poll. So it also sees timers that other sources have caused by their
 * calls. */
static gboolean prepare(GSource *source, gint *timeout_ms)
{
    int64_t ns = kv_next_deadline(((store_source *)source)->db);

    *timeout_ms = ns < 0 ? -1 : (gint)MIN((ns + NS_PER_MS - 1) / NS_PER_MS, G_MAXINT);
    return ns == 0;
}

/** Destroy the source before closing the store. */
static GSource *store_source_new(kv *db)
{
    static GSourceFuncs functions = {.prepare = prepare, .dispatch = dispatch};
    GSource *source = g_source_new(&functions, sizeof(store_source));

    ((store_source *)source)->db = db;
    (void)g_source_add_unix_fd(source, kv_pollfd(db), G_IO_IN);
    return source;
}

static void on_saved(void *loop, uint64_t ticket, int err, const kv_result *result)
{
    (void)ticket, (void)result;
    MUST(err);
    g_print("saved\n");
    g_main_loop_quit(loop);
}

int main(void)
{
    GMainLoop *loop = g_main_loop_new(NULL, FALSE);
    kv_request put = KV_REQUEST_INIT;
    kv_options o = KV_OPTIONS_INIT;
    GSource *source;
    kv *db;

    recipe_begin();
    o.mode = KV_STEPPED;
    o.workers = 1;
    o.layout = KV_PLACED; /* a node has timers, too */
    MUST(kv_open("data", &o, &db));
    source = store_source_new(db);
    (void)g_source_attach(source, NULL);

    put.call = KV_REQUEST_PUT;
    put.key = put.value = (kv_slice){"hello", 5};
    MUST(kv_submit(db, &put, on_saved, loop, NULL));
    g_main_loop_run(loop);

    g_source_destroy(source);
    g_source_unref(source);
    g_main_loop_unref(loop);
    MUST(kv_close(db));
    return 0;
}
