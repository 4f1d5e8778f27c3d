/* Inside the configuration: what config.c and the config_*.c share. */
#ifndef SYN_UTILS_CONFIG_INTERNAL_H
#define SYN_UTILS_CONFIG_INTERNAL_H

#include "utils/config.h"

/* What all sources of one config_load write to. */
struct loading {
    struct config *c;
    const struct config_input *in;
    struct buf *error;
    const char *file; /* the one of --config */
    bool prefixed;    /* the variable that is read begins with SYNAXIS_ */
    bool is_indirect; /* The value is read from the file that NAME_FILE names. */
    /* These say whether the current line, and each setting's value, are in the part of the file that `synaxis init` wrote. */
    bool in_init_block, is_from_init[SETTING_COUNT];
};

/* Ends the sentence of a fault, so that the next one has a line of its own. */
static inline void config_end_fault(struct buf *error) { buf_append_str(error, "\n"); }

/* config_suggest.c. Appends how a setting should be written, in the form in which it was given: "; write RESP_PORT=7379". */
void config_suggest_value(const struct config *c, enum setting s, slice_t value, struct buf *error);
void config_suggest_number(const struct config *c, enum setting s, uint64_t value, struct buf *error);
/* The same with a value that is like the given one, and accepted; for a secret, how to make one. */
void config_suggest(const struct config *c, enum setting s, slice_t given, struct buf *error);

/* config_warn.c. */
/* Appends the error that one source has two different values for `name`. It shows neither value. */
void config_refuse_repeat(struct loading *l, const char *name, const char *where);
/* Returns true, with an error that says how to write it, if the valid `value` can be read in two ways. */
bool config_refuse_ambiguous(struct loading *l, enum setting s, slice_t value, const char *where);

/* config_value.c: parses text into v->number and v->is_bytes. False: it is not a value of that setting. */
bool setting_parse(const struct setting_info *s, slice_t text, struct setting_value *v);
slice_t setting_choice(const struct setting_info *s, uint64_t place); /* as the table has it; empty: there are not so many */
slice_t config_trim(slice_t s);
/* Cuts *rest at the first `separator`: what stands before it, trimmed. False: *rest is used up (its ptr is NULL). */
bool config_next(slice_t *rest, char separator, slice_t *item);

/* config_names.c. In either case and with dashes or underscores. */
bool config_same_name(slice_t a, const char *name);
bool setting_find(slice_t name, enum setting *out);
/* A secret's NAME_FILE; no other setting has one. */
bool setting_find_file(slice_t name, enum setting *out);
/* What name was meant to be, by edit distance. True: so near that it was surely meant. */
bool setting_nearest(slice_t name, enum setting *out);
/* Writes that there is no such setting, and which is the nearest; false. */
bool config_refuse_name(struct loading *l, slice_t name, const char *prefix, const char *where);

/* config_removed.c. Returns true if `name` was a setting of an earlier release. */
bool config_is_removed(slice_t name);
/* Returns false, with an error that says to delete it, if such a setting with this value must prevent start-up. */
bool config_check_removed(struct loading *l, slice_t name, slice_t value, enum setting_source source, const char *where);

/* config.c. One value from one source; `where` ends the sentence of a refusal. An empty one counts as not set. */
bool config_set(struct loading *l, enum setting s, slice_t value, enum setting_source source, const char *where);
/* The same with the first line of the file at `path`. */
bool config_set_from_file(struct loading *l, enum setting s, slice_t path, enum setting_source source, const char *where);
bool config_read_file(struct loading *l, slice_t path, const char *what, struct buf *out);
bool config_has_path(const struct loading *l, slice_t path);

/* config_file.c, config_env.c: one source each. */
void config_load_file(struct loading *l);
void config_load_environment(struct loading *l);
slice_t config_unquoted(slice_t s); /* without a pair of quotes around it */
/* A variable or line SYNAXIS_<variable>, NAME=value, whose name is no setting. True: it is another program's and was noted. */
bool config_ignore_variable(struct loading *l, slice_t variable, const char *where);
/* The value of NAME=value in the environment, NULL when there is none. */
const char *config_variable(const struct loading *l, const char *name);

/* config_memory.c. Lowers the defaults of the memory limits so that they fit together. It must run before any source is read. */
void config_fit_to_memory(struct loading *l);

/* config_members.c: fills members from CLUSTER_NODES, or with this node alone. */
bool config_read_members(struct loading *l);
/* config_self.c: which of them this node is, and what the others are called. */
bool config_find_self(struct loading *l);

/* config_check.c: what no single setting can know. A line for each fault. */
void config_cross_check(struct config *c, struct buf *error);
/* config_pbft.c: what CONSENSUS_TYPE=pbft asks of the others, and resolves. */
bool config_check_pbft(struct config *c, struct buf *error);

/* Names a gateway and applies its defaults, in place of config_find_self(). Returns false, with an error, if it has no seeds. */
bool config_set_up_gateway(struct loading *l);

#endif
