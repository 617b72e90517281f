/*
 * Host names of a test program. No test asks the machine's resolver, whose answers and delays
 * differ between machines. Every test program and worker is linked with the getaddrinfo() of
 * names.c. That knows numeric addresses, the names that the test has set, and localhost, which is
 * 127.0.0.1 unless the test sets it. Any other name does not exist.
 */
#ifndef KVT_NAMES_H
#define KVT_NAMES_H

/** Makes name resolve to these numeric addresses, separated by spaces. "?": the name server does
 *  not answer before kvt_names_give_up(). At most 8 names; setting a name again replaces its
 *  addresses. Any thread. */
void kvt_name_is(const char *name, const char *numbers);

/** Fails the look-ups that wait for an answer, and removes all names, for the next test. */
void kvt_names_give_up(void);

/** If not NULL, each look-up calls this first, on the thread of the look-up. */
extern void (*kvt_names_on_lookup)(const char *name);

#endif
