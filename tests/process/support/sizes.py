"""Builds commands and values of the largest sizes."""
from harness import CALM, Cluster, wait_raised

NAME_BYTES, MIB = 16 << 10, 1 << 20
CALL = 'return redis.call(unpack(ARGV))'
# Publishes to KEYS[1] a payload of ARGV[1] bytes with the ID ARGV[2] and 33 MB of headers. KEYS[2] receives the reply.
PUBLISH_WITH_HEADERS = """
local words, value = {'QUEUE.PUBLISH', KEYS[1], string.rep('p', ARGV[1]), 'ID', ARGV[2]}, string.rep('v', 1000000)
for _ = 1, 33 do
    for _, word in ipairs({'HEADER', 'h', value}) do table.insert(words, word) end
end
local reply = redis.pcall(unpack(words))
redis.call('SET', KEYS[2], reply.err or reply)
return reply
"""
LARGEST_PAYLOAD = 554_063  # with which release 68e3423 could store that message


def upgraded_cluster(count=3, **settings):
    cluster = Cluster(count, {**CALM, **settings})
    wait_raised(cluster)
    return cluster


def long_name(start):
    return str(start).ljust(NAME_BYTES, '.')
