/* The arguments and replies that the GEO commands share (geo.c). The parsers return false with an error in the reply.
 */
#ifndef SYN_NODES_REPLICATED_COMMANDS_GEO_GEO_H
#define SYN_NODES_REPLICATED_COMMANDS_GEO_GEO_H

#include "nodes/replicated/commands/geo/geohash.h"
#include "nodes/replicated/engine/collection.h"

/* Parses a longitude in args[0] and a latitude in args[1]. */
bool geo_parse_point(struct command_context *c, const slice_t *args, struct geo_point *point);

/* Parses the name of a unit into its length in metres. */
bool geo_parse_unit(struct command_context *c, slice_t arg, double *unit_m);

/* Looks up the position of a member. Returns false if there is no such member. */
bool geo_find(struct collection *zset, slice_t member, struct geo_point *point);

/* These append to the reply of the command that opened `zset`, and charge it as collection_charge() does. */
void geo_reply_point(struct collection *zset, struct geo_point point);
void geo_reply_distance(struct collection *zset, double distance);

#endif
