/*
 * Fuzzes the decoder of a voter's stored state of a register.
 *
 *   input = an encoded state
 *
 * There must be no crash and no read outside of the input. A decoded state encodes to the same
 * bytes, and the voter can continue with it.
 */
#include <stdlib.h>
#include <string.h>

#include "cluster/paxos/acceptor.h"
#include "system/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_bytes(const kvi_paxos_state *state, kvi_slice bytes)
{
    kvi_mem mem;
    kvi_buf again;

    kvi_mem_init(&mem, NULL);
    kvi_buf_init(&again, &mem);
    KVI_ASSERT(kvi_paxos_encode(state, &again) == KV_OK);
    KVI_ASSERT(kvi_slice_eq(kvi_buf_slice(&again), bytes));
    kvi_buf_deinit(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    /* An exact allocation, so that a sanitizer sees reads past the end. */
    uint8_t *exact = malloc(size > 0 ? size : 1);
    kvi_paxos_state state;
    kvi_paxos_answer answer;
    int err;

    if (!exact)
        return 0;
    if (size > 0)
        memcpy(exact, data, size);
    err = kvi_paxos_decode(kvi_slice_of(exact, size), &state);
    KVI_ASSERT(err == KV_OK || err == KV_ECORRUPT || err == KV_EFORMAT);
    if (!err) {
        kvi_paxos_request again = {KVI_PAXOS_PREPARE, state.promised, {NULL, 0}};

        check_bytes(&state, kvi_slice_of(exact, size));
        KVI_ASSERT(!kvi_paxos_vote(&state, &again, &answer) && !answer.granted);
    }
    free(exact);
    return 0;
}
