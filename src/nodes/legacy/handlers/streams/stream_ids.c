/* Parses the integers, stream IDs and range bounds in the arguments of stream commands, by the same rules as Redis. */
#include "nodes/legacy/handlers/streams/streams.h"
#include "nodes/replicated/engine/engine.h"
#include "utils/number.h"

bool arg_stream_int(struct call *c, slice_t s, const char *error, int64_t *out)
{
    if (!number_parse(s, out) || *out == INT64_MIN) {
        call_error(c, "ERR", "%s", error != NULL ? error : "value is not an integer or out of range");
        return false;
    }
    return true;
}

bool arg_stream_id(struct call *c, slice_t s, struct stream_id *id)
{
    return stream_arg_id(&(struct command_context){.reply = c->reply}, s, id);
}

bool arg_stream_bound(struct call *c, slice_t s, bool start, struct stream_id *id)
{
    return stream_arg_bound(&(struct command_context){.reply = c->reply}, s, start, id);
}
