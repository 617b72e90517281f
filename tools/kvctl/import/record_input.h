/*
 * Turns a stream into UTF-8 and hands it out in pieces, for the readers of records.
 *
 * A piece is a line with its end (LF, CRLF or CR), or a part of a line that is longer than the
 * buffer. A byte that cannot be decoded is reported only when all text before it has been handed
 * out, so the message has its line. The stream is read once, forwards: it may be a pipe.
 */
#ifndef KVCTL_RECORD_INPUT_H
#define KVCTL_RECORD_INPUT_H

#include "record.h"

#include <iconv.h>
#include <stdio.h>

#define INPUT_BUFFER_BYTES (64u * 1024u)
#define INPUT_PROBLEM_SIZE 1024u

struct record_input {
    FILE *in;
    iconv_t decoder;
    const char *encoding; /* NULL until the decoder is open */
    bool ended;           /* the stream has no more bytes */
    bool undecodable;     /* raw begins with bytes that are not of the encoding */
    bool sampling;        /* pieces come only from the buffer, so that the caller can go back */
    uint64_t line;        /* of the next piece, from 1 */
    size_t at, len;       /* text[at..len) has not been handed out */
    size_t raw_len;
    char problem[INPUT_PROBLEM_SIZE]; /* why the input was refused; safe for a terminal */
    char raw[INPUT_BUFFER_BYTES], text[INPUT_BUFFER_BYTES];
};

/* Starts to read. input is all zero. A byte order mark takes precedence over encoding, which is a
   name for iconv, or NULL for UTF-8 and UTF-16. in and encoding must outlive input. */
bool input_open(struct record_input *input, FILE *in, const char *encoding);

/* Leaves the stream open. Also allowed after input_open() has failed. */
void input_close(struct record_input *input);

/* Fills the buffer, and sets *text to the text that comes next. It is empty at the end. */
bool input_peek(struct record_input *input, kv_slice *text);

/* Sets *piece, which is valid until the next call. It is empty at the end. */
bool input_piece(struct record_input *input, kv_slice *piece);

/* Drops the text before a line. */
bool input_skip_to(struct record_input *input, uint64_t line);

/* Sets input->problem, with the line unless that is 0. Returns false. The caller passes the user's
   text through record_excerpt(). */
bool input_fail(struct record_input *input, uint64_t line, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

#endif
