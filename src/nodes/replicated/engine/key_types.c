/* Lists the types of keys. */
#include "nodes/replicated/engine/collection.h"
#include "nodes/replicated/engine/key_types.h"
#include "nodes/replicated/engine/stream_key.h"
#include "nodes/replicated/engine/string_value.h"
#include "rdb/reader.h"

static const struct key_type_info ABSENT = {.name = "none"}, STRING = {.name = "string"};
static const struct key_type_info *const TYPES[KEY_LIST] = {&ABSENT, &STRING, &STREAM_TYPE};

const struct key_type_info *key_type_info(enum key_type type)
{
    return type < KEY_LIST ? TYPES[type] : &COLLECTION_TYPES[type - KEY_LIST];
}

enum key_class command_key_class(const struct command *cmd, const slice_t *argv)
{
    if (!(cmd->traits & TRAIT_ANY_TYPE)) {
        return cmd->names[0].kind == NAME_STREAM ? KEYS_STREAMS : KEYS_OTHERS;
    }
    return strcmp(cmd->name, "RESTORE") != 0 ? KEYS_ANY : rdb_payload_is_stream(argv[3]) ? KEYS_STREAMS : KEYS_OTHERS;
}

uint64_t key_value_bytes(struct command_context *c, const struct key *key)
{
    return key->type == KEY_STRING ? string_length(key) : key_type_info(key->type)->bytes(c, key);
}
