"""No command stops a node, however long or numerous its arguments are, and whichever way it is sent.

The calls are generated from the command table. SYN_TEST_SEED selects other ones.
"""
import dataclasses
import json
import os
import random
import re

from harness import CALM, HEAVY, SLOW, Cluster, needs_raft, retry, wait_for, wait_raised
from resp import RespError, encode
from support.command_table import all_calls
from traits import traits

TRAITS = traits(tier='full', pbft=True)

KIB, MIB = 1 << 10, 1 << 20
SEED = int(os.environ.get('SYN_TEST_SEED', '1'))
TIMEOUT = 120 * SLOW
LUA_ARGUMENTS = 7900  # about the most that unpack() returns
NUMBERS = [2**16, 2**31 - 1, 2**32, 2**63 - 1, 2**64 - 1, -2**63]
# The script builds the long arguments itself, so that no check of the request sees them.
SCRIPT = """
local words, long = cjson.decode(ARGV[1]), {}
for i, word in ipairs(words) do
    if type(word) == 'number' then
        long[word] = long[word] or string.rep('x', word)
        words[i] = long[word]
    end
end
return redis.call(unpack(words))
"""


@dataclasses.dataclass
class Scale:
    """Each size and count is just beyond a limit or the range of a length field, and has a weight."""
    sizes: dict
    counts: dict
    bytes_max: int


QUICK = Scale({KIB + 1: 30, 16 * KIB: 30, 16 * KIB + 1: 20, 64 * KIB + 1: 20, MIB + 1: 2, 4 * MIB + 1: 1},
              {70: 100, 300: 50, 1030: 100, 66_000: 1}, 256 * KIB)
LARGE = Scale({16 * KIB: 100, 64 * KIB + 1: 100, MIB: 20, MIB + 1: 20, 4 * MIB + 1: 10, 32 * MIB + 1: 0.3, 64 * MIB + 1: 0.3},
              {60: 150, 1030: 100, 11_000: 15, 66_000: 3, 1_100_000: 0.2}, 5 * MIB)


class Generator:
    """Makes variants of a valid call. An int among their words stands for an argument of that length."""

    def __init__(self, seed, scale):
        self.rng, self.scale = random.Random(seed), scale

    def draw(self, weights):
        return self.rng.choices(list(weights), list(weights.values()))[0]

    def with_option(self, call):
        """Sometimes adds an option that the command's syntax has, followed by its values."""
        options = re.findall(r'\b([A-Z]{2,})((?: [a-z][\w-]*)+)', call.syntax)
        options = [option for option in options if option[0] not in ('BLOCK', 'WAIT')]
        if not options or '|' in call.name or self.rng.random() < 0.5:
            return list(call.words), 0
        name, values = self.rng.choice(options)
        return [*call.words, name, *['1'] * len(values.split())], 1 + len(values.split())

    def huge(self, call, bytes_max, _count_max):
        words, added = self.with_option(call)
        first = len(words) - added + 1 if added else len(call.name.split('|'))
        size = min(self.draw(self.scale.sizes), bytes_max)
        if first == len(words):
            return [*words, size]
        at = self.rng.randrange(first, len(words))
        is_number = words[at].lstrip('-').isdigit() and not call.flags & {'admin', 'blocking'} and call.name[:4] != 'wait'
        words[at] = str(self.rng.choice(NUMBERS)) if is_number and self.rng.random() < 0.7 else size
        return words

    def many(self, call, bytes_max, count_max):
        words, added = self.with_option(call)
        first, count = len(call.name.split('|')), min(self.draw(self.scale.counts), count_max)
        if first == len(words) or 'admin' in call.flags:
            return words + ['x'] * count
        width = added or self.rng.randint(1, min(2, len(words) - first))
        at = len(words) - width if added or self.rng.random() < 0.5 else self.rng.randint(first, len(words) - width)
        group, copies = words[at:at + width], count // width
        # A number before a list may be its length.
        counted = [i for i in range(first, at) if words[i].isdigit()]
        if counted and re.search(r'\bnum|count', call.syntax) and not added and 'blocking' not in call.flags:
            words[counted[-1]] = str(int(words[counted[-1]]) + copies)
        style = self.rng.choices(['same', 'distinct', 'long', 'empty'], [3, 3, 1, 1])[0]
        last = {'same': group[-1], 'long': min(bytes_max, self.scale.bytes_max) // count, 'empty': ''}.get(style)
        repeated = [word for i in range(copies) for word in (*group[:-1], f'x{i}' if last is None else last)]
        return words[:at] + repeated + words[at:]


def expand(words):
    return ['x' * word if isinstance(word, int) else word for word in words]


def converse(node, *commands):
    """Waits until the reply to the last command begins. Those to the others must be single lines."""
    with node.client(timeout=TIMEOUT) as client, client.sock.makefile('rb') as replies:
        client.send(b''.join(encode(*command) for command in commands))
        for command in commands:
            line = replies.readline(KIB)
            assert line, 'the connection was closed without a reply'
            assert not line.startswith(b'-UNCERTAIN'), line
            if command[0] == 'QUIT':
                break


def alone(node, words):
    converse(node, expand(words))


def in_transaction(node, words):
    converse(node, ['MULTI'], expand(words), ['EXEC'])


def in_script(node, words):
    # Each command has a script of its own, which is not restrained after another one has reached the ceiling.
    converse(node, ['EVAL', f'{SCRIPT}-- {words[0]}', 0, json.dumps(words)])


def over_http(node, words):
    body = json.dumps({'commands': [expand(words)]})
    connection = node.http_connection(TIMEOUT)
    for path in '/txn', '/read':
        connection.request('POST', path, body, {'Content-Type': 'application/json'})
        connection.getresponse().read()
    connection.close()


# Each way to send a command, with the most bytes and arguments that can reach the command that way.
WAYS = [(alone, 512 * MIB, 2 * MIB), (in_transaction, 512 * MIB, 2 * MIB), (in_script, 512 * MIB, LUA_ARGUMENTS),
        (over_http, 800_000, 11_000)]


def build_state(node, commands):
    """Runs calls from the examples, which create the keys, topics and locks that later calls use."""
    for words in commands:
        alone(node, words)


def send_every_command(cluster, scale):
    wait_raised(cluster)
    node, generator = cluster.followers()[0], Generator(SEED, scale)
    with node.client() as client:
        calls = all_calls(client)
    for call in calls:
        is_harmless = 'admin' not in call.flags
        build_state(node, call.before if is_harmless else [])
        for send, bytes_max, count_max in WAYS:
            for make in generator.huge, generator.many:
                words = make(call, bytes_max, count_max)
                try:
                    send(node, words)
                    assert all(each.alive() for each in cluster.nodes), 'a node has stopped'
                except (OSError, AssertionError, RespError) as error:
                    reports = [each.fault_report() for each in cluster.nodes]
                    raise AssertionError(f'seed {SEED}, {send.__name__}, {len(words)} words, {words[:12]}: {error} {reports}') from error
        build_state(node, [call.words] if is_harmless and 'write' in call.flags else [])
    for each in cluster.nodes:
        wait_for(f'{each.name} to be ready', each.ready)
        with each.client(timeout=TIMEOUT) as client:
            assert retry(client.cmd, 'DEL', 'never written') == 0


# Some calls, such as the union of thousands of large sets, run until they reach the ceiling.
SETTINGS = {**CALM, **HEAVY, 'REQUEST_TIMEOUT': '60s', 'WORK_CEILING': '300ms'}


def test_every_command():
    with Cluster(3, SETTINGS) as cluster:
        send_every_command(cluster, QUICK)


@traits(all_cores=True)
def test_every_command_with_larger_arguments():
    with Cluster(3, SETTINGS) as cluster:
        send_every_command(cluster, LARGE)


def test_every_command_with_write_back():
    needs_raft('there are no cached copies')
    with Cluster(3, {**SETTINGS, 'CACHE_WRITE_POLICY': 'back'}, sharded=True) as cluster:
        send_every_command(cluster, QUICK)
