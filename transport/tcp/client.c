/*
 * Connections of clients that do not listen. Unlike all others (tcp.h), they carry messages in both
 * directions.
 *
 * 1. Such a connection has a reader (kvi_tcp_inbound) and a writer (kvi_tcp_peer) at each end. The
 *    reader owns it and gets its events. A writer that fails only shuts the socket down, so the
 *    reader ends at its next event, and is never freed while it delivers.
 * 2. A node names a client by the connection: its numeric source address, '#' and a serial number.
 *    The client claims no name, so it cannot get the answers to another one. The name is no valid
 *    address, so the node never connects to it.
 * 3. A node's hello tells the client which address the node advertises. Messages for that address
 *    take this connection unless they have one of their own. So a port forward needs no settings.
 */
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#include <stdio.h>
#include <string.h>

#define NAME_MARK '#'

void kvi_tcp_client_name(kv_tcp *t, const char *from, char out[KVI_TCP_ADDRESS_MAX + 1])
{
    (void)snprintf(out, KVI_TCP_ADDRESS_MAX + 1, "%s%c%llu", from, NAME_MARK,
                   (unsigned long long)++t->clients_accepted);
}

bool kvi_tcp_client_is_name(const char *text)
{
    return strchr(text, NAME_MARK) != NULL;
}

void kvi_tcp_client_link(struct kvi_tcp_peer *writer, struct kvi_tcp_connection *conn)
{
    writer->conn = conn;
    conn->writer = writer;
    conn->is_shared = true;
}

void kvi_tcp_client_shut_down(struct kvi_tcp_connection *conn)
{
    kvi_tcp_socket_shut_down(conn->fd);
}

void kvi_tcp_client_unlink(struct kvi_tcp_connection *conn)
{
    conn->writer = NULL;
    conn->is_sending = false;
    kvi_tcp_client_shut_down(conn);
}

#endif
