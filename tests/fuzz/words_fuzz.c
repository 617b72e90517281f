/*
 * Fuzzes the splitting of a line of kvctl shell.
 *
 *   input = the line
 *
 * There must be no access outside of the line, and at most one word for two bytes. With a backslash
 * before each byte, any line is one word with exactly its bytes.
 */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "../../tools/kvctl/shell_words.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *line = calloc(size + 1, 1), *quoted = calloc(2 * size + 1, 1);
    char *rest = quoted, *word;

    if (!line || !quoted)
        abort();
    memcpy(line, data, size);
    for (size_t i = 0; line[i]; i++) {
        quoted[2 * i] = '\\';
        quoted[2 * i + 1] = line[i];
    }
    if (shell_next_word(&rest, &word) || *rest || strcmp(word ? word : "", line) != 0)
        abort();
    rest = line;
    for (size_t count = 1; !shell_next_word(&rest, &word) && word; count++)
        if (count > (size + 1) / 2)
            abort();
    free(quoted);
    free(line);
    return 0;
}
