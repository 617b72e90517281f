/*
 * The story of a request; see the header for the contract.
 */
#include "port/story.h"

#include <stdarg.h>
#include <stdio.h>

#define STEP_MAX 400u /* bytes; a longer step is cut */

static void escape(kvi_slice key, char out[3 * KVI_STORY_KEY_MAX + 1])
{
    static const char digits[] = "0123456789ABCDEF";
    const uint8_t *bytes = key.data;

    for (size_t i = 0; i < kvi_min_size(key.len, KVI_STORY_KEY_MAX); i++) {
        uint8_t byte = bytes[i];

        if (byte > ' ' && byte < 0x7f && !strchr("%\"=\\", byte)) {
            *out++ = (char)byte;
        } else {
            *out++ = '%';
            *out++ = digits[byte >> 4];
            *out++ = digits[byte & 15];
        }
    }
    *out = '\0';
}

static void write_line(const kvi_story_subject *s, uint64_t link, const char *step)
{
    const kvi_ring *ring = s->cluster->ring;
    const kvi_ring_space *space = ring ? kvi_ring_space_of(ring, s->space) : NULL;
    const kvi_ring_member *self = ring ? kvi_ring_member_of(ring, s->cluster->self) : NULL;
    char key[3 * KVI_STORY_KEY_MAX + 1];
    kvi_log_field fields[9] = {0}, *next = fields;

    escape(s->key, key);
    *next++ = kvi_log_id("id", s->id);
    if (link != 0)
        *next++ = kvi_log_id("link", link);
    if (self)
        *next++ = kvi_log_text("at", self->address);
    *next++ = kvi_log_text("role", s->role);
    *next++ = kvi_log_text("key", key);
    if (s->key.len > KVI_STORY_KEY_MAX)
        *next++ = kvi_log_number("key_bytes", s->key.len);
    *next++ = kvi_log_text("step", step);
    if (space && space->name[0] != '\0')
        *next = kvi_log_text("space", space->name);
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

const char *kvi_story_verdict(uint8_t verdict)
{
    switch (verdict) {
    case KVI_WIRE_VERDICT_TAKEN:
        return "has taken it";
    case KVI_WIRE_VERDICT_NEVER:
        return "will never take it";
    case KVI_WIRE_VERDICT_NOT_COVERED:
        return "has a version that it does not cover";
    case KVI_WIRE_VERDICT_OUTDATED:
        return "wants it in a later generation";
    default:
        return "does not know whether it has taken it";
    }
}
