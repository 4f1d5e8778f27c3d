/* What Lua 5.1 keeps of a table, a string and a thread, as far as counting work needs it (metered_core.c). 5.1.5 is the
 * last of its line, so this does not change; engine_check in machine.c compares it with the library that is linked.
 * Only read: whatever changes is left to Lua. */
#ifndef SYN_NODES_SCRIPTS_LUA_INTERNALS_H
#define SYN_NODES_SCRIPTS_LUA_INTERNALS_H

#include <stdint.h>

enum { LUA_DEAD_KEY_TYPE = 11 }; /* the type of a key whose object is gone; its address is still there */

struct lua_value {
    union {
        uint64_t bits;
        double number;
        void *object;
    } as;
    int32_t type;
};
struct lua_node {
    struct lua_value value;
    uint64_t key;
    int32_t key_type;
    struct lua_node *next;
};
struct lua_table {
    void *next;
    uint8_t type, marked, flags, log2_nodes;
    struct lua_table *metatable;
    struct lua_value *array;
    struct lua_node *nodes, *last_free;
    void *gray;
    int32_t array_size;
};
struct lua_string {
    struct lua_string *next;
    uint8_t type, marked, reserved;
    uint32_t hash;
    uint64_t size;
};
struct lua_global_state {
    struct lua_string **strings;
    uint32_t strings_used;
    int32_t strings_size;
};
struct lua_thread {
    void *next;
    uint8_t type, marked, status;
    struct lua_value *top, *base;
    struct lua_global_state *global;
    void *call;
    const uint32_t *saved_pc;
    struct lua_value *stack_last, *stack;
    void *end_call, *base_call;
    int32_t stack_size, calls_size;
    uint16_t c_calls, base_c_calls;
};

_Static_assert(sizeof(struct lua_value) == 16 && sizeof(struct lua_node) == 40,
               "Lua's own sizes where an address has 64 bits");

#endif
