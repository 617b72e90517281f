/*
 * Asks a node which members are alive, without using this node's id.
 *
 * A copy of a directory must know whether its original is running before it acts in its place. A
 * message under the node id of the original would already disturb the cluster. So the inquiry is
 * the request of a client (clients/client_session.h), under a node id and a session id of its own.
 *
 * 1. An inquiry changes nothing at the receiver, except that it opens a client session.
 * 2. Each inquiry has a tag, which the answer echoes. The tag tells the asking node which seed has
 *    answered, even if the address is a host name.
 *
 * All functions run on the node's owner thread.
 */
#ifndef KVI_IDENTITY_INQUIRY_H
#define KVI_IDENTITY_INQUIRY_H

#include "cluster/gossip/gossip.h"
#include "cluster/peers/local.h"
#include "cluster/wire/envelope.h"

/** The tag of an inquiry to an address that is not a seed. An inquiry to a seed has the seed's
 *  index as its tag. */
#define KVI_INQUIRY_NO_SEED   KVI_SEEDS_MAX
#define KVI_INQUIRY_PERIOD_NS (250 * KVI_MS_NS) /* pause between inquiries to one address */
/* The original of a copied directory counts as gone if it has not answered an inquiry, and no
 * member has heard from it, for this long. */
#define KVI_INQUIRY_STEADY_NS (3 * KVI_SECOND_NS)

/** Asks the node at `address` which members are alive, posing as a client of the cluster `uuid`.
 *  own: this node's address. */
void kvi_inquiry_send(kvi_peers *p, const uint8_t *uuid, const char *own, const char *address,
                      unsigned tag);

/** Returns true if an envelope answers an inquiry of this node, and then sets *tag to the inquiry's
 *  tag. */
bool kvi_inquiry_is_answer(const kvi_peers *p, const kvi_wire_header *h, unsigned *tag);

/** Finds the list of members (kvi_wire_contact) in the answer to an inquiry. Returns false if the
 *  answer has no list. A list that is too long for one message of the transport counts as empty. */
bool kvi_inquiry_list(kvi_wire_reader messages, kvi_wire_items *out);

#endif
