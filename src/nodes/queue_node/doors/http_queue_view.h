/* Converts the RESP replies of queue commands into the JSON bodies of the HTTP API (share/openapi.json). Each function
 * is an http_view.put: it takes a reply that is not an error and appends the JSON to a->body. */
#ifndef SYN_NODES_DOORS_HTTP_QUEUE_VIEW_H
#define SYN_NODES_DOORS_HTTP_QUEUE_VIEW_H

#include "nodes/doors/http_door.h"

/* Writes the message ID, partition and offset of one published message. */
void view_published(struct http_answer *a, slice_t reply);
/* Writes {"messages": [...]} with an ID or an error for each message of a batch. If no message was accepted, the HTTP
 * status is that of the first error. */
void view_published_many(struct http_answer *a, slice_t reply);
/* Writes one map of a queue command: a delivery with its receipt, a dead letter, a state or a description. */
void view_message(struct http_answer *a, slice_t reply);
/* Writes {"messages": [...]} for an array of such maps. */
void view_messages(struct http_answer *a, slice_t reply);
/* Writes {"messages": [...], "cursor": ...} for a page of QUEUE.SCAN. */
void view_scan(struct http_answer *a, slice_t reply);

#endif
