/* Mirrors the private structs of Lua 5.1, as far as the engine needs them. Version 5.1.5 is the last of its line, so
 * the layout is stable; check_internals() in lua_libraries.c verifies it against the linked library. The engine
 * modifies these structs only where Lua has no function for it. */
#ifndef SYN_LUA_LUA_INTERNALS_H
#define SYN_LUA_LUA_INTERNALS_H

#include <stddef.h>
#include <stdint.h>

struct lua_State;

/* Lua's LUA_TDEADKEY: the type of a table key whose object was collected. The node still holds the object's address. */
enum { LUA_DEAD_KEY_TYPE = 11 };

/* Lua's FIXEDBIT: the collector never frees an object that has this bit in `marked`. */
enum { LUA_FIXED_MARK = 1 << 5 };

/* Lua's WHITEBITS, and its GCSpause: the state of the collector between two cycles. */
enum { LUA_WHITE_MARKS = 3, LUA_GC_PAUSED = 0 };

/* Lua's TValue: a value with its type tag. */
struct lua_value {
    union {
        uint64_t bits;
        double number;
        void *object;
    } as;
    int32_t type;
};

/* Lua's Node: one slot in the hash part of a table. `next` links its collision chain. */
struct lua_node {
    struct lua_value value;
    uint64_t key;
    int32_t key_type;
    struct lua_node *next;
};

/* Lua's Table, with an array part and a hash part of 2^log2_nodes nodes. */
struct lua_table {
    void *next;
    uint8_t type, marked, flags, log2_nodes;
    struct lua_table *metatable;
    struct lua_value *array;
    struct lua_node *nodes, *last_free;
    void *gray;
    int32_t array_size;
};

/* Lua's TString: the header of an interned string, which its bytes follow. */
struct lua_string {
    struct lua_string *next;
    uint8_t type, marked, reserved;
    uint32_t hash;
    uint64_t size;
};

/* The header that all of Lua's collectable objects begin with. */
struct lua_object {
    struct lua_object *next;
    uint8_t type;
};

/* The first fields of Lua's global_State. `strings` is the hash table of interned strings, and `objects` lists all
 * other objects. */
struct lua_global_state {
    struct lua_string **strings;
    uint32_t strings_used;
    int32_t strings_size;
    void *(*allocate)(void *arg, void *block, size_t old_bytes, size_t bytes);
    void *allocate_arg;
    uint8_t current_white, gc_state;
    int32_t sweep_index;
    struct lua_object *objects;
    void *gc_lists[5];
    char *concat_buffer;
    size_t concat_length, concat_capacity;
    size_t gc_threshold, total_bytes; /* Lua calls luaC_step() when the second reaches the first. */
};

/* The first fields of Lua's Proto: a compiled function. */
struct lua_prototype {
    struct lua_object header;
    struct lua_value *constants;
    const uint32_t *code;
};

/* The first fields of Lua's Closure. It has a prototype if it is written in Lua, and otherwise a C function. */
struct lua_closure {
    void *next;
    uint8_t type, marked, is_c;
    void *gray, *environment;
    union {
        const struct lua_prototype *prototype;
        int (*function)(struct lua_State *L);
    };
};

/* Lua's CallInfo: one frame of the call stack. */
struct lua_frame {
    struct lua_value *base, *function, *top;
    const uint32_t *saved_pc;
    int32_t results, tail_calls;
};

/* The first field of Lua's FuncState: a function that is being compiled. */
struct lua_compilation {
    const struct lua_prototype *prototype;
};

/* Lua's expdesc: an expression that is being compiled, with the heads of its two lists of jumps. */
struct lua_expression {
    int32_t kind;
    double value;
    int32_t true_jumps, false_jumps;
};

/* The first fields of lua_State. */
struct lua_thread {
    void *next;
    uint8_t type, marked, status;
    struct lua_value *top, *base;
    struct lua_global_state *global;
    const struct lua_frame *call;
    const uint32_t *saved_pc;
    struct lua_value *stack_last, *stack;
    void *end_call, *base_call;
    int32_t stack_size, calls_size;
    uint16_t c_calls, base_c_calls;
};

_Static_assert(sizeof(struct lua_value) == 16 && sizeof(struct lua_node) == 40,
               "Lua's own sizes where an address has 64 bits");

#endif
