/*
 * Fuzzes the stored values of the recipe for trades.
 *
 *   input = the value
 *
 * There must be no access outside of the value. An accepted value must encode to the same bytes.
 */
#include "../../examples/recipes/trade.c"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *again;
    size_t len;
    record r;

    if (decode(data, size, &r) != KV_OK)
        return 0;
    if (encode(&r, &again, &len) != KV_OK || len != size || memcmp(again, data, size) != 0)
        abort();
    free(again);
    return 0;
}
