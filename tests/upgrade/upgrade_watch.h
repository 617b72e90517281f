/*
 * A part of upgrade_test.c. A client of today watches a prefix and a strong key while all nodes
 * run a release, and while they are upgraded one by one.
 */
#ifndef KVT_INTEGRATION_UPGRADE_WATCH_H
#define KVT_INTEGRATION_UPGRADE_WATCH_H

/** release: that of the nodes at first. */
void upgrade_while_watching(const char *release);

#endif
