/* The parts of the HTTP API that concern the outcomes of messages. */
#ifndef SYN_NODES_QUEUE_NODE_DOORS_HTTP_QUEUE_OUTCOMES_H
#define SYN_NODES_QUEUE_NODE_DOORS_HTTP_QUEUE_OUTCOMES_H

#include "nodes/doors/http/http_fields.h"

/* A message ID is a topic's name and two numbers. */
enum { MESSAGE_ID_BYTES = LIMIT_KEY_BYTES + 32 };

/* The type of an acknowledgement's "result", which also reads "result_type". JSON other than a string gets TYPE json.
 */
http_field_type http_result;
/* The type of optional bytes, which are given as a string or in base64, or are the text of any other JSON. */
http_field_type http_progress;

extern const struct route_table http_queue_outcome_routes;

#endif
