/* The trace of a request; see the header for the contract. */
#include "cluster/port/story.h"

#include <stdarg.h>
#include <stdio.h>

#define STEP_MAX  400u /* bytes of the log text of a request's step; a longer text is truncated */
#define NAME_SIZE (3 * KVI_STORY_KEY_MAX + 1)

/* Printable characters that are escaped, because they have a special meaning in a log line. */
#define NOT_IN_STEP "%\"=\\"
#define NOT_IN_WORD NOT_IN_STEP " "

/* Writes bytes as text with %XX escapes, truncated to `size`. also: the printable characters to
 * escape. */
static const char *escape(kvi_slice from, const char *also, char *out, size_t size)
{
    static const char digits[] = "0123456789ABCDEF";
    const uint8_t *bytes = from.data;
    size_t len = 0;

    for (size_t i = 0; i < from.len; i++) {
        uint8_t byte = bytes[i];
        bool plain = byte >= ' ' && byte < 0x7f && !strchr(also, byte);

        if (len + (plain ? 1 : 3) >= size)
            break;
        if (plain) {
            out[len++] = (char)byte;
        } else {
            out[len++] = '%';
            out[len++] = digits[byte >> 4];
            out[len++] = digits[byte & 15];
        }
    }
    out[len] = '\0';
    return out;
}

static kvi_log_field *add_name(kvi_log_field *next, const char *field, const char *length_field,
                               kvi_slice name, char text[NAME_SIZE])
{
    kvi_slice start = kvi_slice_of(name.data, kvi_min_size(name.len, KVI_STORY_KEY_MAX));

    *next++ = kvi_log_text(field, escape(start, NOT_IN_WORD, text, NAME_SIZE));
    if (start.len < name.len)
        *next++ = kvi_log_number(length_field, name.len);
    return next;
}

/* Logs one line of a trace. The step is the last field, because a long line is truncated. */
static void write_line(const kvi_story_subject *s, uint64_t link, const char *step)
{
    const kvi_ring *ring = s->cluster->ring;
    const kvi_ring_space *space = ring ? kvi_ring_space_of(ring, s->space) : NULL;
    const kvi_ring_member *self = ring ? kvi_ring_member_of(ring, s->cluster->self) : NULL;
    char at[KVI_RING_ADDRESS_MAX + 1], key[NAME_SIZE], name[NAME_SIZE], text[STEP_MAX];
    kvi_log_field fields[10] = {0}, *next = fields;

    *next++ = kvi_log_id("id", s->id);
    if (link != 0)
        *next++ = kvi_log_id("link", link);
    if (self)
        *next++ = kvi_log_text(
            "at", escape(kvi_slice_of_text(self->address), NOT_IN_WORD, at, sizeof at));
    *next++ = kvi_log_text("role", s->role);
    if (space && space->name[0] != '\0')
        next = add_name(next, "space", "space_bytes", kvi_slice_of_text(space->name), name);
    next = add_name(next, "key", "key_bytes", s->key, key);
    *next = kvi_log_text("step", escape(kvi_slice_of_text(step), NOT_IN_STEP, text, sizeof text));
    kvi_effects_log_fields(s->effects, KV_LOG_DEBUG, "request", fields);
}

void kvi_story_tell(kvi_story_subject_fn *subject, const void *of, uint64_t link,
                    const char *format, ...)
{
    kvi_story_subject s = subject(of);
    char step[STEP_MAX];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(step, sizeof step, format, args);
    va_end(args);
    write_line(&s, link, step);
}

void kvi_story_tell_nodes(kvi_story_subject_fn *subject, const void *of, uint64_t link,
                          const char *step, const uint64_t *nodes, uint32_t chosen)
{
    kvi_story_subject s = subject(of);
    const char *separator = " ";
    char text[STEP_MAX];

    (void)snprintf(text, sizeof text, "%s", step);
    for (unsigned i = 0; i < 32; i++) {
        size_t len = strlen(text);

        if (!(chosen >> i & 1))
            continue;
        (void)snprintf(text + len, sizeof text - len, "%s%s", separator,
                       kvi_story_name(s.cluster, nodes[i]));
        separator = ", ";
    }
    write_line(&s, link, text);
}

const char *kvi_story_name(const kvi_cluster *cluster, uint64_t node)
{
    const kvi_ring_member *member = cluster->ring ? kvi_ring_member_of(cluster->ring, node) : NULL;

    if (node == cluster->self)
        return "this node";
    return member ? member->address : "a client";
}
