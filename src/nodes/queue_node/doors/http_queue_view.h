/* Converts the RESP replies of queue commands into the JSON bodies of the HTTP API (share/openapi.json). Each function
 * is an http_view_fn: it takes a reply that is not an error and appends the JSON to a->body. */
#ifndef SYN_NODES_DOORS_HTTP_QUEUE_VIEW_H
#define SYN_NODES_DOORS_HTTP_QUEUE_VIEW_H

#include "nodes/doors/http_door.h"

/* Writes the message ID, partition and offset of one published message. */
void view_published(struct http_answer *a, slice_t reply);
/* Writes {"messages": [...]} with an ID or an error for each message of a batch. If no message was accepted, the HTTP
 * status is that of the first error. */
void view_published_many(struct http_answer *a, slice_t reply);
/* Writes {"messages": [...]} with the delivered messages and their receipts. */
void view_consumed(struct http_answer *a, slice_t reply);
/* Each of these four writes the command's count as an object with one field: "acked", "nacked", "extended" or
 * "redriven". */
void view_acked(struct http_answer *a, slice_t reply);
void view_nacked(struct http_answer *a, slice_t reply);
void view_extended(struct http_answer *a, slice_t reply);
void view_redriven(struct http_answer *a, slice_t reply);
/* Writes {"topics": [...]} with the list of topics. */
void view_topics(struct http_answer *a, slice_t reply);
/* Writes the description of one topic. */
void view_topic(struct http_answer *a, slice_t reply);
/* Writes {"created": true} and sets the HTTP status to 201. */
void view_topic_created(struct http_answer *a, slice_t reply);
/* Writes {"deleted": true}. */
void view_topic_deleted(struct http_answer *a, slice_t reply);
/* Writes {"messages": [...]} with dead letters, including why and when each one failed. */
void view_dead(struct http_answer *a, slice_t reply);
/* Writes the description of one consumer group. */
void view_group(struct http_answer *a, slice_t reply);

#endif
