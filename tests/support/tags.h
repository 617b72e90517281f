/*
 * Tags, by which a test says beside its name how it must be run:
 *
 *   Test(suite, name, TAGS(slow, clock), .init = begin)
 *
 *   slow    With few seeds, it computes for more than about 5 seconds, or waits for more than 10.
 *           `make test` leaves it out.
 *   clock   It uses real threads, processes, sockets or time limits. It runs while no simulation
 *           takes the processors, and ThreadSanitizer runs it. Under the sanitizers, a test
 *           without this tag fails if it starts a thread.
 *
 * Both test runners choose their tests by two variables of the environment:
 *
 *   KVT_TAGS    words such as "clock -slow": the tags that a test must have, and must not have
 *   KVT_SHARE   "k/n": of each n tests that are left, only number k, from 1
 */
#ifndef KVT_SUPPORT_TAGS_H
#define KVT_SUPPORT_TAGS_H

#define TAGS(...) .description = #__VA_ARGS__

/** Returns whether a test has the tag. tags: its description, or NULL. */
bool kvt_has_tag(const char *tags, const char *tag);

/** Returns whether this process runs the next test. The runner calls it once for each test, in an
 *  order that is the same in all processes. Ends the process if a tag or a share is invalid. */
bool kvt_is_chosen(const char *tags);

#endif
