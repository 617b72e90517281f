/* lib/cluster/wire/parts.c: an envelope in parts has the bytes of one that is written whole. */
#include "cluster/wire/parts.h"

#include <criterion/criterion.h>

#include "support/check.h"

static const kvi_wire_header header = {{7}, 1, 2, 3, 4};
static const uint8_t value[17000] = {1, 2, 3};

static void compare(const kvi_mem *mem, const kvi_wire_message *m, kvi_slice tail)
{
    kvi_buf whole, head;

    kvi_buf_init(&whole, mem);
    kvi_buf_init(&head, mem);
    OK(kvi_wire_begin(&whole, &header));
    OK(kvi_wire_add(&whole, m));
    kvi_wire_finish(&whole);
    OK(kvi_wire_begin(&head, &header));
    OK(kvi_wire_add_head(&head, m));
    kvi_wire_finish_parts(&head, &tail, 1);
    OK(kvi_buf_append(&head, tail.data, tail.len));
    cr_assert(kvi_slice_eq(kvi_buf_slice(&head), kvi_buf_slice(&whole)), "kind %d, %zu bytes",
              (int)m->kind, tail.len);
    kvi_buf_deinit(&whole);
    kvi_buf_deinit(&head);
}

/* The lengths pass those at which a varint grows. */
Test(wire_parts, parts_have_the_bytes_of_the_whole)
{
    kvi_buf objects;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    kvi_buf_init(&objects, &mem);
    for (uint32_t len = 1; len < 16500; len = len == 200 ? 16300 : len + 1) {
        const kvi_wire_object object = {1, {"key", 3}, {value, len}};
        kvi_wire_apply apply = {.id = len, .token = 9, .generation = 300};
        kvi_wire_message m = {.kind = KVI_WIRE_APPLY};

        kvi_buf_clear(&objects);
        OK(kvi_wire_objects_put(&objects, &object));
        apply.items = (kvi_wire_items){1, kvi_buf_slice(&objects)};
        m.u.apply = apply;
        compare(&mem, &m, apply.items.bytes);
        m.kind = KVI_WIRE_READ_ANSWER;
        m.u.read_answer = (kvi_wire_read_answer){
            .id = len, .holds = KVI_WIRE_HOLDS_OBJECT, .generation = 300, .object = {value, len}};
        compare(&mem, &m, m.u.read_answer.object);
        m.kind = KVI_WIRE_FRAGMENT;
        m.u.fragment = (kvi_wire_fragment){8, 1, 2, 2 * len, {value, len}};
        compare(&mem, &m, m.u.fragment.bytes);
    }
    kvi_buf_deinit(&objects);
}

Test(wire_parts, an_invalid_message_is_refused)
{
    kvi_wire_message m = {.kind = KVI_WIRE_FRAGMENT};
    kvi_mem mem;
    kvi_buf b;

    kvi_mem_init(&mem, NULL);
    kvi_buf_init(&b, &mem);
    OK(kvi_wire_begin(&b, &header));
    m.u.fragment = (kvi_wire_fragment){8, 2, 2, 20, {value, 10}};
    cr_assert_eq(kvi_wire_add_head(&b, &m), KV_EINVAL);
    cr_assert(b.len == KVI_WIRE_HEADER_LEN && kvi_wire_count(&b) == 0);
    kvi_buf_deinit(&b);
}

Test(wire_parts, a_short_message_holds_no_long_envelope)
{
    kvi_wire_message m = {.kind = KVI_WIRE_APPLY};
    kvi_shared *envelope;
    kvi_mem mem;
    kvi_buf b;

    kvi_mem_init(&mem, NULL);
    kvi_buf_init(&b, &mem);
    OK(kvi_buf_set(&b, value, 1000));
    envelope = kvi_shared_take(&b);
    cr_assert_not_null(envelope);
    m.u.apply = (kvi_wire_apply){.items = {1, {envelope->buf.data + 100, 500}}};
    kvi_wire_lend_tail(&m, envelope);
    cr_assert_null(kvi_wire_shared_tail(&m).owner);
    m.u.apply.items.bytes.len = 900;
    kvi_wire_lend_tail(&m, envelope);
    cr_assert_eq(kvi_wire_shared_tail(&m).owner, envelope);
    m.kind = KVI_WIRE_READ_ANSWER;
    m.u.read_answer = (kvi_wire_read_answer){.object = {envelope->buf.data + 100, 500}};
    kvi_wire_lend_tail(&m, envelope);
    cr_assert_null(kvi_wire_shared_tail(&m).owner);
    m.u.read_answer.object.len = 900;
    kvi_wire_lend_tail(&m, envelope);
    cr_assert_eq(kvi_wire_shared_tail(&m).owner, envelope);
    kvi_shared_unref(envelope);
}
