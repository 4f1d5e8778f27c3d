"""Compares the work that scripts are charged with the time that Redis takes for it.

Usage: script_work.py SYNAXIS_PORT REDIS_PORT WORK_CEILING_MS [NAME...]

Both servers must run on this machine, and their first database is flushed. Each workload loops on Synaxis until it
reaches the ceiling, and then as often on Redis. The output is each server's CPU time as a multiple of WORK_CEILING.
For Redis that should be at least 1. For Synaxis it is the pause that an endless script causes.
"""
import subprocess
import sys

ARRAY = 'local t = {} for i = 1, 1000 do t[i] = i end'
JOB = "local job = {id = 17, name = 'mail', data = string.rep('x', 200), tags = {1, 2.5, 3}}"
TEXT = "local s = string.rep('some words, ', 2000)"
MEGABYTE = "local s = string.rep('x', 1000000)"
GROUPS = "for g = 1, 1000 do redis.call('XGROUP', 'CREATE', 'k', g, '$', 'MKSTREAM') end"

# Each workload has a preparation, a statement, and the number of its repetitions in one round.
WORKLOADS = {
    'loop': ('', '', 100000),
    'arithmetic': ('local x = 0', 'x = x + i * 2 - 1', 100000),
    'modulo': ('local x', 'x = i % 7', 100000),
    'array': (ARRAY, 't[5] = t[7]', 10000),
    'field': (JOB, 'job.id = job.name', 10000),
    'call': ('local function f(x) return x end', 'f(i)', 10000),
    'pairs': (ARRAY, 'for k, v in pairs(t) do end', 10),
    'ipairs': (ARRAY, 'for k, v in ipairs(t) do end', 10),
    'table': ('', 'local t = {i, i}', 10000),
    'append': ('local t = {}', 't[#t + 1] = i', 10000),
    'set': ('local t = {}', "t[round .. ':' .. i] = true", 1000),
    'shift': (ARRAY, 'table.insert(t, table.remove(t, 1))', 10),
    'sort': (ARRAY, 'table.sort(t)', 1),
    'unpack': (ARRAY, 'unpack(t)', 100),
    'concat': ('', "local s = 'job:' .. i", 1000),
    'format': ('', "string.format('%d:%s', i, 'x')", 1000),
    'tonumber': ('', "tonumber('12345')", 1000),
    'floor': ('', 'math.floor(i / 3)', 10000),
    'power': ('local x', 'x = i ^ 1.5', 1000),
    'log': ('', 'math.log(i)', 1000),
    'sin': ('', 'math.sin(i)', 1000),
    'error': ('', "pcall(error, 'x')", 1000),
    'long-concat': (TEXT, 'local x = s .. i', 10),
    'rep': ('', "string.rep('x', 100000)", 1),
    'upper': (TEXT, 's:upper()', 10),
    'find': (TEXT, "s:find('zz', 1, true)", 10),
    'gmatch': (TEXT, "for w in s:gmatch('%a+') do end", 1),
    'gsub': (TEXT, "s:gsub(',', ';')", 1),
    'sha1': (TEXT, 'redis.sha1hex(s)', 10),
    'cjson': (JOB, 'cjson.decode(cjson.encode(job))', 100),
    'cmsgpack': (JOB, 'cmsgpack.unpack(cmsgpack.pack(job))', 100),
    'GET': ('', "redis.call('GET', 'absent')", 1000),
    'SET': ('', "redis.call('SET', 'k' .. i, 'v')", 1000),
    'long-SET': (TEXT, "redis.call('SET', 'k', s)", 100),
    'long-GET': (TEXT + " redis.call('SET', 'k', s)", "redis.call('GET', 'k')", 100),
    'INCR': ('', "redis.call('INCR', 'k')", 1000),
    'HSET': ('', "redis.call('HSET', 'k', i, round)", 1000),
    'ZADD': ('', "redis.call('ZADD', 'k', round, i)", 1000),
    'RPUSH': ('', "redis.call('RPUSH', 'k', 'v')", 1000),
    'LRANGE': (ARRAY + " redis.call('RPUSH', 'k', unpack(t))", "redis.call('LRANGE', 'k', 0, -1)", 10),
    'XADD': ('', "redis.call('XADD', 'k', 'MAXLEN', '~', '1000', '*', 'f', 'v')", 100),
    'XADD-groups': (GROUPS, "redis.call('XADD', 'k', 'MAXLEN', '10', '*', 'f', 'v')", 10),
    'BITOP': (MEGABYTE + " redis.call('SET', 'k', s)", "redis.call('BITOP', 'XOR', 'd', 'k', 'k')", 1),
    'COPY': (MEGABYTE + " redis.call('SET', 'k', s)", "redis.call('COPY', 'k', 'd', 'REPLACE')", 1),
    'HEXPIRE': (MEGABYTE + " redis.call('HSET', 'k', 'f', s)", "redis.call('HEXPIRE', 'k', 100 + round, 'FIELDS', 1, 'f')", 1),
    'SORT': (ARRAY + " redis.call('RPUSH', 'k', unpack(t))", "redis.call('SORT', 'k', 'STORE', 'd')", 1),
    'PUBLISH': ('', "redis.call('PUBLISH', 'c', 'v')", 100),
    'TIME': ('', "redis.call('TIME')", 1000),
}


def command(port: str, *arguments: str) -> str:
    return subprocess.run(['redis-cli', '-p', port, *arguments], check=True, capture_output=True, text=True).stdout


def cpu_ms(port: str) -> float:
    listener = subprocess.check_output(['ss', '-Hltnp', f'sport = :{port}'], text=True)
    pid = listener.split('pid=')[1].split(',')[0]
    with open(f'/proc/{pid}/schedstat') as statistics:
        return int(statistics.read().split()[0]) / 1e6


def run(port: str, script: str, rounds: str) -> tuple[float, str]:
    """Returns the CPU time of a run, and its reply."""
    command(port, 'FLUSHDB')
    before = cpu_ms(port)
    reply = command(port, 'EVAL', script, '0', rounds)
    return cpu_ms(port) - before, reply.strip()


def main() -> None:
    synaxis, redis, ceiling_ms = sys.argv[1], sys.argv[2], float(sys.argv[3])
    print(f'{"":12} {"Redis":>7} {"Synaxis":>7}')
    for name in sys.argv[4:] or WORKLOADS:
        preparation, statement, repetitions = WORKLOADS[name]
        script = (f'{preparation} for round = 1, tonumber(ARGV[1]) do for i = 1, {repetitions} do {statement} end '
                  "redis.call('INCR', 'rounds') end")
        own_ms, reply = run(synaxis, script, '1e15')
        redis_ms, _ = run(redis, script, command(synaxis, 'GET', 'rounds').strip())
        remark = '' if 'more work' in reply else reply
        print(f'{name:12} {redis_ms / ceiling_ms:7.2f} {own_ms / ceiling_ms:7.2f} {remark}', flush=True)


if __name__ == '__main__':
    main()
