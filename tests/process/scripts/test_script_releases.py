"""Tests that a script gets the same results from this program as from a release, at that release's cluster version.

Both programs apply the same log, so times, hash order and random choices are equal. One of them runs the scripts, which
return their results and also store them in a topic, where not even FLUSHALL removes them. It is killed before it takes
a snapshot. The other program then replays the log, and so fills the topic with its own results. This program writes
logs only at the last release's version.

To try other variations than CI does, name a range of seeds:

  SYN_TEST_SEEDS=2-50 tests/process/run.py --timeout 3600 test_script_releases
"""
import contextlib
import dataclasses
import itertools
import json
import os
import re
from collections.abc import Iterator

from harness import BINARY, FLOOR, RELEASE_VERSIONS, Cluster, Node, cluster_version, released, retry, wait_for, wait_raised
from resp import Client, RespError, as_map, encode
from scripts.script_cases import (LOCKS, RECEIPT, TOKEN, TOPICS, TYPED_KEYS, Case, Words, all_cases, seeded_variations, with_each_length,
                                  with_each_option_and_type, with_forbidden_names)
from traits import traits

TRAITS = traits(tier='full')

FIRST_SEED, _, LAST_SEED = os.environ.get('SYN_TEST_SEEDS', '1').partition('-')
SEEDS = range(int(FIRST_SEED), int(LAST_SEED or FIRST_SEED) + 1)
VARIATIONS = 40  # for each seed and example
REPORTED_PER_COMMAND, REPORTED_COMMANDS = 3, 15
RESULTS = 'results'  # the topic
# With one group, a script reaches every key, lock and topic.
SETTINGS = {'GROUPS': '1', 'REQUEST_TIMEOUT': '60s'}
REFUSED = re.compile('not allowed from script|Unknown Redis command')

# The script makes each call on freshly prepared keys, and writes one line for it. After an error, the keys are still fresh.
SCRIPT = r"""
local batch, lines = cjson.decode(ARGV[1]), {}

local function show(value)
    if type(value) == 'table' then
        local parts = {}
        for key, item in pairs(value) do
            parts[#parts + 1] = (type(key) == 'number' and '' or show(key) .. '=') .. show(item)
        end
        return '{' .. table.concat(parts, ', ') .. '}'
    end
    return type(value) == 'string' and cjson.encode(value) or type(value) == 'number' and string.format('%.17g', value) or tostring(value)
end

local function shorten(text)
    return #text <= 400 and text or text:sub(1, 400) .. '... ' .. redis.sha1hex(text)
end

local function bind(words, values)
    local bound = {}
    for i, word in ipairs(words) do bound[i] = values[word] or word end
    return bound
end

local function prepare(values)
    redis.setresp(3)
    for _, words in ipairs(batch.setup) do
        local reply = redis.pcall(unpack(bind(words, values)))
        if words[1] == 'LOCK.ACQUIRE' and reply.map then values[batch.token] = reply.map.lock_id end
    end
    redis.setresp(batch.protocol)
end

local function stored(values)
    local parts = {}
    for _, words in ipairs(batch.reads) do parts[#parts + 1] = redis.pcall(unpack(bind(words, values))) end
    return '; state ' .. redis.sha1hex(show(parts)):sub(1, 8)
end

local failed = false
for _, call in ipairs(batch.calls) do
    if not failed or next(call.values) then prepare(call.values) end
    for _, words in ipairs(call.setup) do
        redis.pcall('DEL', words[2])
        redis.pcall(unpack(words))
    end
    local words = bind(call.words, call.values)
    local _, allowed = pcall(redis.acl_check_cmd, unpack(words))
    local reply = redis.pcall(unpack(words))
    failed = type(reply) == 'table' and reply.err
    local result = failed and 'error ' .. show(reply.err) or shorten(show(reply)) .. stored(call.values)
    lines[#lines + 1] = 'pcall ' .. result .. '; acl_check_cmd ' .. show(allowed)
end
local results = table.concat(lines, '\n')
redis.call('QUEUE.PUBLISH', ARGV[2], results)
return results
"""


@dataclasses.dataclass(frozen=True)
class Caller:
    rules: str = ''  # An empty string stands for the default user.
    database: int = 0
    protocol: int = 2


UNRESTRICTED = [Caller(), Caller(database=3, protocol=3)]
RESTRICTED = [Caller('+@all %R~* %W~[^!]* &*'), Caller('+@all %W~* %R~[^!]* &[^!]* db=3', database=3, protocol=3)]
DATABASES = sorted({caller.database for caller in UNRESTRICTED + RESTRICTED})


@dataclasses.dataclass
class Batch:
    """The calls of one script, and their results in the program that ran it first."""
    caller: Caller
    calls: list[Words]
    results: list[str]


class Recorder:
    """Runs scripts on a node, and remembers their results."""

    def __init__(self, node: Node, stack: contextlib.ExitStack) -> None:
        self.node, self.stack = node, stack
        self.clients: dict[Caller, Client] = {}
        self.serial = itertools.count()
        self.batches: list[Batch] = []
        self.sha = retry(self.client(Caller()).cmd, 'SCRIPT', 'LOAD', SCRIPT)
        for database in DATABASES:
            retry(self.client(Caller(database=database)).cmd, 'QUEUE.CREATE', RESULTS, 'PARTITIONS', 1)

    def client(self, caller: Caller) -> Client:
        if caller not in self.clients:
            client = self.clients[caller] = self.stack.enter_context(self.node.client(timeout=60))
            client.cmd('SELECT', caller.database)
            if caller.rules:
                user = f'user{next(self.serial)}'
                rules = [rule for rule in caller.rules.split() if not rule.startswith('db=') or cluster_version(self.node) >= 10]
                client.cmd('ACL', 'SETUSER', user, 'on', '>secret', *rules, f'(+evalsha +queue.publish ~{RESULTS})')
                client.cmd('AUTH', user, 'secret')
        return self.clients[caller]

    def topic_values(self, database: int, case: Case, count: int) -> list[dict[str, str]]:
        """Does what a script cannot: creates a topic, and delivers a message for each call if the example needs a receipt."""
        client, topic = self.client(Caller(database=database)), f'topic:{next(self.serial)}'
        names = dict.fromkeys(TOPICS, topic)
        client.cmd('QUEUE.CREATE', topic, 'PARTITIONS', 1, 'VISIBILITY', 600000)
        if RECEIPT not in case.words:
            return [dict(names) for _ in range(count)]
        client.cmd('QUEUE.PUBLISHBATCH', topic, count, *['message'] * count)
        messages = []
        while len(messages) < count:
            messages += client.cmd('QUEUE.CONSUME', topic, 'GROUP', 'senders', 'CONSUMER', 's1', 'COUNT', count, 'BLOCK', 1000) or []
        return [{**names, RECEIPT: as_map(message)['receipt']} for message in messages]

    def run(self, caller: Caller, calls: list[Words], case: Case | None = None) -> list[str]:
        """Makes the calls in one script, each after the setup of `case`, and returns their results."""
        names, setup = (case.keys, case.setup) if case else ([], [])
        keys, locks = [name for name in names if name not in LOCKS + TOPICS], [name for name in names if name in LOCKS]
        values = self.topic_values(caller.database, case, len(calls)) if set(TOPICS) & set(names) else [{} for _ in calls]
        for own in values:
            own.update({lock: f'{lock}:{next(self.serial)}' for lock in locks})
        reads = [[read, key] for key in keys for read in ('DUMP', 'PEXPIRETIME')] + [['LOCK.INFO', lock] for lock in locks]
        batch = {'token': TOKEN, 'protocol': caller.protocol, 'setup': [['DEL', key] for key in keys] + setup, 'reads': reads,
                 'calls': [{'words': words, 'values': own, 'setup': [typed for typed in TYPED_KEYS if typed[1] in words]}
                           for words, own in zip(calls, values)]}
        client = self.client(caller)
        client.send(encode('EVALSHA', self.sha, 0, json.dumps(batch, ensure_ascii=False, separators=',:').encode('latin-1'), RESULTS))
        reply = client.read()
        assert not isinstance(reply, RespError), f'a script of {caller} failed with {reply}: {calls!r:.3000}'
        self.batches.append(Batch(caller, calls, reply.decode('latin-1').split('\n')))
        return self.batches[-1].results


def stored_results(node: Node, database: int) -> Iterator[list[str]]:
    """Yields the results that each script of a database has stored, in the order of the log."""
    with node.client(timeout=60) as client:
        client.cmd('SELECT', database)
        offset = 0
        while True:
            client.send(encode('QUEUE.PEEK', RESULTS, 0, offset, 'COUNT', 100))
            page = client.read()
            assert not isinstance(page, RespError), page
            if not page:
                return
            offset += len(page)
            yield from (as_map(message)[b'payload'].decode('latin-1').split('\n') for message in page)


class Comparison:
    """Lets this program and a release apply the same logs, and collects the results that differ."""

    def __init__(self, commit: str, founder: str | None = None) -> None:
        """The release `founder`, by default the compared one, creates the clusters, and so sets their version."""
        self.release, self.founder = released(commit), released(founder or commit)
        self.version = RELEASE_VERSIONS[founder or commit]
        self.compared = 0
        self.differences: dict[str, list[str]] = {}  # by command

    def restart(self, node: Node, program: str) -> None:
        node.kill()
        node.start(program)
        wait_for('the node to replay its log', lambda: not node.alive() or node.ready(), 120)
        assert node.alive() and cluster_version(node) == (max(self.version, FLOOR) if program == BINARY else self.version)

    @contextlib.contextmanager
    def log(self, writer: str) -> Iterator[Recorder]:
        """Yields a recorder for a new log of the program `writer`. Afterwards, the other program replays that log."""
        with Cluster(1, SETTINGS, start=False) as cluster, contextlib.ExitStack() as stack:
            node = cluster.nodes[0].start(self.founder)
            cluster.wait_ready()
            wait_raised(cluster)
            self.restart(node, writer)
            recorder = Recorder(node, stack)
            yield recorder
            assert node.metric('synaxis_snapshots_total') == 0, 'a snapshot has replaced entries, so split the calls over more logs'
            self.restart(node, self.release if writer == BINARY else BINARY)
            for database in DATABASES:
                batches = [batch for batch in recorder.batches if batch.caller.database == database]
                self.compare(batches, list(stored_results(node, database)), writer)

    def compare(self, batches: list[Batch], replayed: list[list[str]], writer: str) -> None:
        for batch, results in zip(batches, replayed + [[]] * len(batches)):
            assert len(results) == len(batch.calls), f'the replay did not finish a script: {batch!r:.3000}\n{self.report()}'
            old, new = (results, batch.results) if writer == BINARY else (batch.results, results)
            for words, was, now in zip(batch.calls, old, new, strict=True):
                self.compared += 1
                if was != now:
                    self.differences.setdefault(words[0].upper(), []).append(
                        f'{words!r:.300} by {batch.caller}\n    release:      {was}\n    this program: {now}')

    def report(self) -> str:
        lines = [line for found in list(self.differences.values())[:REPORTED_COMMANDS] for line in found[:REPORTED_PER_COMMAND]]
        count = sum(map(len, self.differences.values()))
        return '\n'.join([*lines, f'{count} of {self.compared} calls differ {list(self.differences)}'])


def run_fixed_variations(recorder: Recorder, cases: list[Case]) -> set[str]:
    """Makes the calls that do not depend on a seed. Returns the names of the commands that scripts may call."""
    admin = recorder.client(Caller())
    covered = {'|'.join(case.words[:count]).lower() for case in cases for count in (1, 2)}
    missing = set(admin.cmd('COMMAND', 'LIST', 'FILTERBY', 'PATTERN', '*')) - covered
    assert not missing, f'these commands of the release have no example: {sorted(missing)}'
    allowed, succeeded = set(), {'MOVE'}  # MOVE always fails, because a script reaches no other database.
    for case in cases:
        result, *_ = recorder.run(UNRESTRICTED[0], [case.words, *with_each_length(case)], case)
        if not REFUSED.search(result):
            allowed.add(case.words[0])
            recorder.run(UNRESTRICTED[1], [case.words, *with_each_option_and_type(case)], case)
        if not result.startswith('pcall error'):
            succeeded.add(case.words[0])
    assert allowed <= succeeded, f'no example of these commands succeeds, so their variations test little: {sorted(allowed - succeeded)}'
    for caller in RESTRICTED:
        recorder.run(caller, [words for case in cases for words in with_forbidden_names(case)])
    for category in admin.cmd('ACL', 'CAT'):
        recorder.run(Caller(f'+@{category} ~* &*'), [case.words for case in cases])
    return allowed


def run_seeded_variations(recorder: Recorder, cases: list[Case], allowed: set[str], seed: int) -> None:
    for case in cases:
        if case.words[0] in allowed:
            calls = seeded_variations(case, seed, VARIATIONS)
            for i, caller in enumerate(UNRESTRICTED):
                recorder.run(caller, calls[i::len(UNRESTRICTED)], case)
            recorder.client(Caller()).cmd('FLUSHALL')
    # Access checks search the arguments for keys, even those of a command that scripts may not call.
    for i, caller in enumerate(RESTRICTED):
        recorder.run(caller, [seeded_variations(case, seed, len(RESTRICTED))[i] for case in cases])


def compare_with(commit: str) -> None:
    comparison = Comparison(commit)
    with Cluster(1, SETTINGS) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        cases = all_cases(client)
    # Each program writes some of the logs, as it does during an upgrade.
    with comparison.log(writer=comparison.release) as recorder:
        allowed = run_fixed_variations(recorder, cases)
    for seed in SEEDS:
        with comparison.log(writer=BINARY if seed % 2 and comparison.version == FLOOR else comparison.release) as recorder:
            run_seeded_variations(recorder, cases, allowed, seed)
        assert not comparison.differences, f'up to seed {seed}:\n{comparison.report()}'
    print(f'{comparison.compared} calls are equal, from {len(cases)} examples; scripts may call {len(allowed)} commands')


@traits(tier='extended')
def test_scripts_get_the_results_of_version_12():
    compare_with('d033241')


def test_scripts_get_the_results_of_version_11():
    compare_with('5c298e9')


def test_scripts_get_the_results_of_version_10():
    compare_with('0f1b047')


def test_scripts_get_the_results_of_version_9():
    compare_with('f38ca02')


def test_scripts_get_the_results_of_version_8():
    compare_with('68e3423')


def test_a_known_difference_is_reported():
    """Release 0.9.0 wrongly knows QUEUE.LIMIT at version 10. This shows that each program's own results are compared."""
    comparison = Comparison('5c298e9', founder='0f1b047')
    with comparison.log(comparison.release) as recorder:
        recorder.run(Caller(), [['QUEUE.LIMIT'], ['QUEUE.STATE']])
    report = comparison.report()
    assert report.endswith("1 of 2 calls differ ['QUEUE.LIMIT']"), report
    assert len(re.findall('release: .* not allowed from script.*\n.*this program: .* Unknown Redis command', report)) == 1, report
