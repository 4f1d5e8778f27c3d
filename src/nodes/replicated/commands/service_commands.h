/* The `exec` functions of the commands whose rows and handlers are in the doors. Only scripts call these, unless a
 * comment says otherwise. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_SERVICE_COMMANDS_H
#define SYN_NODES_REPLICATED_COMMANDS_SERVICE_COMMANDS_H

struct command_context;

/* --- server/server_commands.c. The handlers call these too, with a context that has no execution. */
void ping_command(struct command_context *c);
void echo_command(struct command_context *c);
void time_command(struct command_context *c);

/* --- locks/lock_commands.c */
void lock_acquire_command(struct command_context *c);
void lock_release_command(struct command_context *c);
void lock_renew_command(struct command_context *c);
void lock_convert_command(struct command_context *c);
void lock_check_command(struct command_context *c);
void lock_info_command(struct command_context *c);

/* --- queues/queue_commands.c */
void queue_publish_command(struct command_context *c);
void queue_ack_command(struct command_context *c);
void queue_nack_command(struct command_context *c);
void queue_extend_command(struct command_context *c);

/* --- strings/fill_lease.c. It executes a client's CACHE.LEASE with ABANDON or RENEW. */
void fill_lease_command(struct command_context *c);

#endif
