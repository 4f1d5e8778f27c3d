/* Has the syntax and summaries of subcommands, for COMMAND and HELP, and helps small commands to select one. */
#include "nodes/doors/metadata/command_metadata.h"

#include "nodes/access/accounts.h"
#include "nodes/doors/door.h"

/* A subcommand that is not listed has no arguments. Without a summary, it has that of its command. */
static const struct {
    const char *name, *syntax, *summary;
} SUBCOMMANDS[] = {
    {"acl|cat", "[category]", "Lists the ACL categories, or the commands in one."},
    {"acl|deluser", "username [username ...]", "Deletes users, and closes their connections."},
    {"acl|dryrun", "username command [argument ...]", "Checks whether a user may run a command."},
    {"acl|genpass", "[bits]", "Generates a random password."},
    {"acl|getuser", "username", "Shows the rules of a user."},
    {"acl|list", "", "Lists all users with their rules."},
    {"acl|load", "", "Replaces the users with those of ACL_FILE."},
    {"acl|log", "[count | RESET]", "Shows or clears this node's recent refusals."},
    {"acl|save", "", "Writes the users to ACL_FILE."},
    {"acl|setuser", "username [rule ...]", "Creates or changes a user."},
    {"acl|users", "", "Lists the names of all users."},
    {"acl|whoami", "", "Returns the connection's user."},
    {"client|caching", "<YES | NO>", "Decides whether the keys of the next command are tracked."},
    {"client|getname", "", "Returns the connection's name."},
    {"client|getredir", "", "Returns the ID of the client that receives the connection's invalidations."},
    {"client|id", "", "Returns the connection's ID."},
    {"client|info", "", "Describes the connection."},
    {"client|kill",
     "<address | [ID client-id] [TYPE type] [ADDR address] [LADDR address] [USER user] [MAXAGE seconds] [SKIPME <YES | "
     "NO>]>",
     "Closes connections of this node."},
    {"client|list", "[TYPE type | ID client-id [client-id ...]]", "Lists the connections of this node."},
    {"client|no-evict", "<ON | OFF>", "Makes the connection the last to be closed when CLIENT_MEMORY is full."},
    {"client|no-touch", "<ON | OFF>", "Has no effect."},
    {"client|pause", "milliseconds [WRITE | ALL]", "Suspends the commands of clients."},
    {"client|reply", "<ON | OFF | SKIP>", "Turns replies on or off."},
    {"client|setinfo", "<LIB-NAME name | LIB-VER version>", "Records the client's library."},
    {"client|setname", "name", "Names the connection."},
    {"client|tracking",
     "<ON | OFF> [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
     "Turns invalidations for a client-side cache on or off."},
    {"client|trackinginfo", "", "Shows the connection's tracking options."},
    {"client|unblock", "client-id [TIMEOUT | ERROR]", "Ends the wait of a blocked client."},
    {"client|unpause", "", "Ends a pause."},
    {"command|count", "", "Returns the number of commands."},
    {"command|docs", "[command-name ...]", "Shows the summaries and arguments of commands."},
    {"command|getkeys", "command [argument ...]", "Returns the keys of a call."},
    {"command|getkeysandflags", "command [argument ...]", "Returns the keys of a call, and how it uses them."},
    {"command|info", "[command-name ...]", "Shows the arities, flags, categories and key positions of commands."},
    {"command|list", "[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]",
     "Lists the names of commands and subcommands."},
    {"config|get", "pattern [pattern ...]", "Shows settings."},
    {"config|resetstat", "", "Resets the counters of INFO."},
    {"config|rewrite", "", "Not supported: always returns an error."},
    {"config|set", "name value [name value ...]", "Changes settings."},
    {"function|delete", "library-name", NULL},
    {"function|flush", "[ASYNC | SYNC]", NULL},
    {"function|list", "[LIBRARYNAME pattern] [WITHCODE]", NULL},
    {"function|load", "[REPLACE] code", NULL},
    {"function|restore", "payload [FLUSH | APPEND | REPLACE]", NULL},
    {"latency|graph", "event", "Draws the samples of an event."},
    {"latency|histogram", "[command ...]", "Shows the distribution of the latencies of commands."},
    {"latency|history", "event", "Returns the samples of an event."},
    {"latency|reset", "[event ...]", "Discards the samples of events."},
    {"memory|doctor", "", "Replies that there is nothing to report."},
    {"memory|malloc-stats", "", "Not supported: always returns an error."},
    {"memory|purge", "", "Has no effect, because free memory is returned automatically."},
    {"memory|stats", "", "Not supported: always returns an error."},
    {"memory|usage", "key [SAMPLES count]", NULL},
    {"module|load", "path [argument ...]", "Not supported: always returns an error."},
    {"module|loadex", "path [argument ...]", "Not supported: always returns an error."},
    {"module|unload", "name", "Not supported: always returns an error."},
    {"object|encoding", "key", NULL},
    {"object|freq", "key", "Returns how often a key is used, under an LFU policy."},
    {"object|idletime", "key", "Returns the seconds since a key was last used."},
    {"object|refcount", "key", "Returns the reference count that Redis would give a value."},
    {"pubsub|channels", "[pattern]", "Lists the channels that have subscribers."},
    {"pubsub|numpat", "", "Counts the patterns that have subscribers."},
    {"pubsub|numsub", "[channel ...]", "Counts the subscribers of channels."},
    {"pubsub|shardchannels", "[pattern]", "Lists the shard channels that have subscribers."},
    {"pubsub|shardnumsub", "[shardchannel ...]", "Counts the subscribers of shard channels."},
    {"script|allow", "sha1", "Lets a denied script run again."},
    {"script|debug", "<YES | SYNC | NO>", "Not supported: always returns an error."},
    {"script|denied", "", "Lists the denied scripts."},
    {"script|deny", "sha1", "Refuses every call of a script in the cluster."},
    {"script|exists", "sha1 [sha1 ...]", "Checks whether scripts are stored."},
    {"script|flush", "[ASYNC | SYNC]", "Removes all stored scripts."},
    {"script|kill", "", "Returns NOTBUSY, because only WORK_CEILING stops a script."},
    {"script|load", "script", "Stores a script in the cluster."},
    {"sentinel|ckquorum", "name", "Checks that a failover is possible."},
    {"sentinel|get-master-addr-by-name", "name", "Returns the address of the master."},
    {"sentinel|master", "name", "Describes the master."},
    {"sentinel|replicas", "name", "Lists the master's replicas."},
    {"sentinel|sentinels", "name", "Lists the other sentinels."},
    {"sentinel|slaves", "name", "Lists the master's replicas."},
    {"slowlog|get", "[count]", "Returns entries of the slow log."},
    {"slowlog|len", "", "Returns the length of the slow log."},
    {"slowlog|reset", "", "Clears the slow log."},
    {"xgroup|create", "key group <id | $> [MKSTREAM] [ENTRIESREAD count]", "Creates a consumer group."},
    {"xgroup|createconsumer", "key group consumer", "Adds a consumer to a group."},
    {"xgroup|delconsumer", "key group consumer", "Removes a consumer and its pending entries."},
    {"xgroup|destroy", "key group", "Deletes a consumer group."},
    {"xgroup|setid", "key group <id | $> [ENTRIESREAD count]", "Moves the position of a consumer group."},
    {"xinfo|consumers", "key group", "Lists the consumers of a group."},
    {"xinfo|groups", "key", "Lists the consumer groups of a stream."},
    {"xinfo|stream", "key [FULL [COUNT count]]", "Describes a stream."},
};

struct command_text command_text_of(const struct access_entry *e)
{
    if (e->sub.len == 0) {
        return (struct command_text){e->cmd->syntax, e->cmd->summary};
    }
    char name[ENTRY_NAME_MAX];
    access_entry_name(e, name);
    for (size_t i = 0; i < sizeof SUBCOMMANDS / sizeof SUBCOMMANDS[0]; i++) {
        if (strcmp(name, SUBCOMMANDS[i].name) == 0) {
            const char *summary = SUBCOMMANDS[i].summary;
            return (struct command_text){SUBCOMMANDS[i].syntax, summary != NULL ? summary : e->cmd->summary};
        }
    }
    return (struct command_text){"", slice_ieq(e->sub, "help") ? "Lists the subcommands." : e->cmd->summary};
}

void command_put_help(struct call *c)
{
    const struct access_catalogue *k = access_catalogue_of(c->n);
    const struct access_entry *e = &k->entries[access_command_id(k, slice_str(c->cmd->name))];
    resp_array(c->reply, 1 + 2u * e->subs);
    buf_printf(c->reply, "+%s <subcommand> [<arg> [value] [opt] ...]. Subcommands are:\r\n", c->cmd->name);
    for (uint32_t i = 0; i < e->subs; i++) {
        const struct access_entry *sub = &k->entries[e->first_sub + i];
        struct command_text text = command_text_of(sub);
        buf_put_u8(c->reply, '+');
        for (const uint8_t *ch = sub->sub.ptr; ch < sub->sub.ptr + sub->sub.len; ch++) {
            buf_put_u8(c->reply, *ch >= 'a' ? (uint8_t)(*ch - 'a' + 'A') : *ch);
        }
        buf_printf(c->reply, "%s%s\r\n+    %s\r\n", text.syntax[0] != '\0' ? " " : "", text.syntax, text.summary);
    }
}

bool call_is_subcommand(const struct call *c, const char *name, uint32_t least, uint32_t most)
{
    return slice_ieq(c->argv[1], name) && c->argc - 2 >= least && c->argc - 2 <= most;
}

void call_help_or_refuse(struct call *c)
{
    char text[256];
    if (!slice_ieq(c->argv[1], "HELP")) {
        call_error(c, "ERR", "unknown subcommand or wrong number of arguments for '%.*s'. Try %s HELP.",
                   shown_length(c->argv[1]), (const char *)c->argv[1].ptr, c->cmd->name);
    } else if (c->argc > 2) {
        command_lower_name(c->cmd, text);
        call_error(c, "ERR", "wrong number of arguments for '%s|help' command", text);
    } else {
        command_put_help(c);
    }
}
