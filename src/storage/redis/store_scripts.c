/* The source of the store's Lua scripts (store_scripts.h). The hash KEYS[1] has these fields:
 *
 *   owner          number of the process that may write, a dash, and its token
 *   write1 write2  how many writes each lane of that process has done
 *   absent1 absent2  the last write of each lane that did not find its file
 *   id             random, and constant until the namespace is deleted; release 0.4 neither sets nor reads it
 *   lost           set when data was found missing; blocks all claims until an operator removes it
 *   f:NAME         the id of the file NAME
 *   s:ID           the length in bytes of the file with that id
 *
 * The key KEYS[1]:ID:PAGE holds one page of a file, as far as it was written. The rest of the page reads as zeros. */
#include "storage/redis/store_scripts.h"

#define STATE                                                                                                          \
    "local place = KEYS[1]\n"                                                                                          \
    "local function state()\n"                                                                                         \
    "  local f = redis.call('HMGET', place, 'id', 'owner', 'write1', 'write2', 'lost')\n"                              \
    "  return table.concat({f[1] or '-', f[2] or '-', f[3] or '0', f[4] or '0', f[5] and '1' or '0'}, ' ')\n"          \
    "end\n"

/* Lets the rest of a script write even if Redis is full. Redis checks its memory limit only until a script has run its
 * first write command, and it always allows HDEL. This HDEL deletes nothing. */
#define IGNORE_MEMORY_LIMIT "redis.call('HDEL', place, '')\n"

/* Checks that the caller is the owner and that no acknowledged write is missing. A newer owner means that another
 * process has replaced the caller ('T'). An older owner, or none, means that Redis has reverted to an older copy of its
 * data ('L'). */
#define CHECK                                                                                                          \
    "local owner, lane, number = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])\n"                                      \
    "local has = redis.call('HMGET', place, 'owner', 'write' .. lane, 'write' .. (3 - lane), 'lost')\n"                \
    "local function order(o) return tonumber(string.match(o or '0', '^%d+')) end\n"                                    \
    "if has[1] ~= owner and order(has[1]) > order(owner) then return 'T' end\n"                                        \
    "local done = tonumber(has[2] or -1)\n"                                                                            \
    "local function lost() return 'L' .. state() end\n"                                                                \
    "if has[1] ~= owner or has[4] or tonumber(has[3] or -1) < tonumber(ARGV[4]) then return lost() end\n"              \
    "if done > number then return 'S' end\n"                                                                           \
    "local what, a, b, c = ARGV[6], ARGV[7], ARGV[8], ARGV[9]\n"

const char store_script_read[] = STATE CHECK
    "if done ~= number then return lost() end\n"
    "if what == 'find' then\n"
    "  local id = redis.call('HGET', place, 'f:' .. a)\n"
    "  return id and '+' .. id or '0'\n"
    "elseif what == 'size' then\n"
    "  local size = redis.call('HGET', place, 's:' .. a)\n"
    "  return size and '+' .. size or '0'\n"
    "elseif what == 'list' then\n"
    "  local names = {}\n"
    "  for _, field in ipairs(redis.call('HKEYS', place)) do\n"
    "    if string.sub(field, 1, 2) == 'f:' then names[#names + 1] = string.sub(field, 3) end\n"
    "  end\n"
    "  table.sort(names)\n"
    "  return '+' .. table.concat(names, '\\n')\n"
    "end\n"
    "local page, from, upto = tonumber(b), tonumber(c), tonumber(ARGV[10])\n" /* reads [from, upto) of one page */
    "local size = redis.call('HGET', place, 's:' .. a)\n"
    "if not size then return lost() end\n"
    "return '+' .. size .. ' ' .. redis.call('GETRANGE', place .. ':' .. a .. ':' .. page, from, upto - 1)\n";

/* Redis checks its memory limit only at a script's first write command. So that the limit is respected, an operation
 * that adds data begins with a command that a full Redis refuses, such as SETRANGE. Operations that free memory begin
 * with one that it allows. */
const char store_script_write[] = STATE CHECK
    /* This is a retry of a write that was already applied, so the script only repeats the reply. */
    "if done == number then\n"
    "  return redis.call('HGET', place, 'absent' .. lane) == ARGV[3] and '0' or '+'\n"
    "end\n"
    "if done ~= number - 1 then return lost() end\n"
    "if ARGV[5] == '1' then " IGNORE_MEMORY_LIMIT "end\n"
    /* A write that finds no file still records its number. Otherwise a delayed copy of the request could apply to a
     * file that is created later under the same name. */
    "local function absent()\n" IGNORE_MEMORY_LIMIT
    "  redis.call('HSET', place, 'write' .. lane, ARGV[3], 'absent' .. lane, ARGV[3])\n"
    "  return '0'\n"
    "end\n"
    "local function page(id, n) return place .. ':' .. id .. ':' .. n end\n"
    "local function remove(id, from, size, bytes)\n"
    "  for n = from, math.ceil(size / bytes) - 1 do redis.call('UNLINK', page(id, n)) end\n"
    "end\n"
    "if what == 'put' then\n" /* arguments: id, end offset, then (page, offset, bytes) triples */
    "  for i = 9, #ARGV, 3 do redis.call('SETRANGE', page(a, ARGV[i]), ARGV[i + 1], ARGV[i + 2]) end\n"
    "  if tonumber(b) > tonumber(redis.call('HGET', place, 's:' .. a) or 0) then redis.call('HSET', place, 's:' .. a, "
    "b) end\n"
    "elseif what == 'make' then\n" /* creates a file; arguments: name, id */
    "  redis.call('HSET', place, 'f:' .. a, b, 's:' .. b, 0)\n"
    "elseif what == 'cut' then\n" /* truncates; arguments: id, length, page size */
    "  local size, bytes = tonumber(redis.call('HGET', place, 's:' .. a)), tonumber(c)\n"
    "  local to = tonumber(b)\n"
    "  if to < size then\n"
    "    local last = math.floor(to / bytes)\n"
    "    local kept = to % bytes > 0 and redis.call('GETRANGE', page(a, last), 0, to % bytes - 1) or ''\n"
    "    remove(a, last, size, bytes)\n"
    "    if kept ~= '' then redis.call('SET', page(a, last), kept) end\n"
    "  end\n"
    "  redis.call('HSET', place, 's:' .. a, b)\n"
    "elseif what == 'name' then\n" /* renames; arguments: old name, new name, page size */
    "  local id, old = redis.call('HGET', place, 'f:' .. a), redis.call('HGET', place, 'f:' .. b)\n"
    "  if not id then return absent() end\n"
    "  redis.call('HDEL', place, 'f:' .. a)\n"
    "  redis.call('HSET', place, 'f:' .. b, id)\n"
    "  if old and old ~= id then\n"
    "    remove(old, 0, tonumber(redis.call('HGET', place, 's:' .. old)), tonumber(c))\n"
    "    redis.call('HDEL', place, 's:' .. old)\n"
    "  end\n"
    "elseif what == 'drop' then\n" /* deletes; arguments: name, page size */
    "  local id = redis.call('HGET', place, 'f:' .. a)\n"
    "  if not id then return absent() end\n"
    "  redis.call('HDEL', place, 'f:' .. a)\n"
    "  remove(id, 0, tonumber(redis.call('HGET', place, 's:' .. id)), tonumber(b))\n"
    "  redis.call('HDEL', place, 's:' .. id)\n"
    "end\n"
    "redis.call('HSET', place, 'write' .. lane, number)\n"
    "return '+'\n";

const char store_script_state[] = STATE "return '+' .. state()\n";

/* The previous owner may still be writing, so the claim succeeds even if the namespace has more writes than the caller
 * saw. It is refused if there are fewer, which means that Redis has failed over to a replica that was behind. */
const char store_script_claim[] = STATE
    "local fields = '^%S+ (%S+) (%d+) (%d+) (%d)$'\n"
    "local owner, write1, write2, lost = string.match(state(), fields)\n"
    "local seen, seen1, seen2 = string.match(ARGV[1], fields)\n"
    "if lost == '1' then return 'S' end\n"
    "if owner == ARGV[2] then return '+' end\n"
    "if owner ~= seen or tonumber(write1) < tonumber(seen1) or tonumber(write2) < tonumber(seen2) then\n"
    "  return 'S'\n"
    "end\n" IGNORE_MEMORY_LIMIT
    "redis.call('HSET', place, 'id', ARGV[3], 'owner', ARGV[2], 'write1', 0, 'write2', 0, 'absent1', 0, 'absent2', 0)\n"
    "return '+'\n";

const char store_script_mark_lost[] = STATE "if state() ~= ARGV[1] then return 'S' end\n" IGNORE_MEMORY_LIMIT
                                            "redis.call('HSET', place, 'lost', ARGV[2])\n"
                                            "return '+'\n";
