"""Clients that use transactions, scripts, pipelines, locks, a queue and users together, and record what they see.

Keys and the topic are lists in the sense of list_append.py. Everything is in database 1, so that any of it can be
part of one transaction.
"""
import collections
import contextlib
import itertools
import random
import threading
import time

from harness import SLOW, retry, wait_for
from list_append import APPEND, FAILED, OBSERVE, OK, READ, UNKNOWN, Transaction, anomalies
from resp import Client, RespError, as_map, encode, text

TOPIC, DONE, GUARDED, FORBIDDEN = 'app:topic', 'app:done', 'app:guarded', 'app:forbidden'
LOCK = 'app:lock'
# These errors promise that nothing was done.
REFUSALS = {'LOADING', 'NOQUORUM', 'BUSY', 'EXECABORT', 'FENCED', 'STALE', 'STALERECEIPT', 'TIMEOUT', 'UNBLOCKED',
            'NOAUTH', 'NOPERM'}
SCRIPT = """
local replies = {}
for i, key in ipairs(KEYS) do
    replies[i] = ARGV[i] == '' and (redis.call('GET', key) or '') or redis.call('APPEND', key, ARGV[i])
end
return replies"""


def elements_of(value):
    return [int(element) for element in (value or '').split()]


def command_of(step):
    kind, name, element = step
    if kind == READ:
        return ['GET', name]
    return ['QUEUE.PUBLISH', name, element] if name == TOPIC else ['APPEND', name, f'{element} ']


def with_results(steps, replies):
    return [(kind, name, elements_of(reply) if kind == READ else value)
            for (kind, name, value), reply in zip(steps, replies)]


def token_anomalies(grants):
    """Checks (start, end, token) of exclusive grants: no token is given twice, and tokens rise in real time."""
    ordered = sorted(grants, key=lambda grant: grant[2])
    latest_start = float('-inf')
    for index, (start, end, token) in enumerate(ordered):
        if index > 0 and token == ordered[index - 1][2]:
            yield f'token granted twice: {token}'
        elif end < latest_start:
            yield f'token fell: a lower token than {token} was granted after it'
        latest_start = max(latest_start, start)


def processing_anomalies(published, processed):
    """Checks that each published message was processed exactly once."""
    counts = collections.Counter(processed)
    return [f'not exactly once: message {message} was processed {counts[message]} times'
            for message in published if counts[message] != 1]


class Connection:
    """A connection that reconnects on demand. Like many drivers, it does not wait for the replies to AUTH and SELECT."""

    def __init__(self, node, user):
        self.node, self.client = node, None
        self.greeting = ([['AUTH', user, 'secret']] if user else []) + [['SELECT', 1]]

    def send(self, commands):
        """Returns the reply to each command. Replies that were lost with the connection are -UNCERTAIN."""
        greeting, replies = [] if self.client else self.greeting, []
        try:
            self.client = self.client or Client(self.node.resp, timeout=1.5 * SLOW)
            self.client.send(b''.join(encode(*command) for command in greeting + commands))
            for _ in greeting + commands:
                replies.append(text(self.client.read()))
        except OSError:
            self.close()
        if any(isinstance(reply, RespError) for reply in replies[:len(greeting)]):
            self.close()
            # Before login, a long command gets a protocol error. Treat that error like the failed login.
            replies = [RespError(f'NOAUTH {reply}') if getattr(reply, 'word', '') == 'ERR' else reply for reply in replies]
        replies = replies[len(greeting):]
        return replies + [RespError('UNCERTAIN the connection was lost')] * (len(commands) - len(replies))

    def close(self):
        if self.client:
            self.client.close()
        self.client = None


def requires_login(node):
    """Returns whether the node requires a login.

    It uses a new connection, because existing ones stay logged in when user default is turned off.
    """
    with contextlib.closing(Connection(node, None)) as anonymous:
        return getattr(anonymous.send([['GET', 'any']])[0], 'word', '') == 'NOAUTH'


class CombinedLoad:
    """A context manager that runs the clients, each in a thread."""

    def __init__(self, nodes, seed):
        self.nodes, self.seed = nodes, seed
        self.history, self.grants, self.unexpected = [], [], []
        self.successes = collections.Counter()
        self.elements = itertools.count(1)
        self.message_of = {}  # Maps each element of DONE to the message whose processing it records.
        self.key_of = {}  # Maps each message to a key that the same transaction appended to.
        self.stopping, self.draining = threading.Event(), threading.Event()
        self.threads = []

    def __enter__(self):
        self._set_up()
        roles = [(self._mixed, node) for node in self.nodes for _ in range(2)]
        roles += [(role, node) for node in self.nodes for role in (self._locker, self._intruder)]
        roles.append((self._consumer, self.nodes[0]))
        self.threads = [threading.Thread(target=self._repeat, args=(role, node, number), daemon=True)
                        for number, (role, node) in enumerate(roles)]
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.draining.set()
        self.stopping.set()
        for thread in self.threads:
            thread.join()

    def _set_up(self):
        def say(*command):
            retry(client.cmd, *command, words=('LOADING', 'NOQUORUM', 'BUSY', 'UNCERTAIN'), timeout=60)

        with self.nodes[0].client(timeout=30) as client:
            say('SELECT', 1)
            say('QUEUE.CREATE', TOPIC, 'PARTITIONS', 1, 'VISIBILITY', 1000, 'BACKOFF', 10, 'BACKOFFMAX', 10,
                'MAXDELIVER', 1000, 'RETENTION', 1 << 30)
            say('ACL', 'SETUSER', 'admin', 'on', 'nopass', '~*', '+@all')
            say('ACL', 'SETUSER', 'worker', 'on', '>secret', '~app:*', '+@all', '-@admin')
            say('ACL', 'SETUSER', 'reader', 'on', 'nopass', '%R~app:*', '+@all', '-@admin')
            say('ACL', 'SETUSER', 'deleted', 'on', 'nopass', '~*', '+@all')
            say('AUTH', 'admin', 'secret')
            say('ACL', 'DELUSER', 'deleted')
            say('ACL', 'SETUSER', 'default', 'off')
        for node in self.nodes:
            wait_for(f'{node.name} to require a login', lambda node=node: requires_login(node))

    def _repeat(self, role, home, number):
        chance = random.Random(self.seed * 1000 + number)
        connections = {node: Connection(node, 'worker') for node in self.nodes}
        until = self.stopping if role == self._consumer else self.draining
        try:
            while not until.is_set():
                if not role(connections, home, chance):
                    until.wait(0.05)  # A client that was refused backs off.
        except Exception as error:  # A bug in a client must fail the test, not just end the thread.
            self.unexpected.append(f'{role.__name__} raised {error!r}')
        for connection in connections.values():
            connection.close()

    def _outcome(self, reply):
        if not isinstance(reply, RespError):
            return OK
        if reply.word in REFUSALS:
            return FAILED
        if reply.word != 'UNCERTAIN':
            self.unexpected.append(f'unexpected error: {reply.text}')
        return UNKNOWN

    def _record(self, kind, connection, steps, start, outcome, after=None):
        txn = Transaction(steps, start, time.monotonic(), outcome, after, f'{kind} at {connection.node.name}')
        self.history.append(txn)
        self.successes[kind] += outcome == OK
        return txn

    def _exec(self, kind, connection, steps, commands):
        """Sends a transaction whose first commands are those of `steps`. Returns whether it committed."""
        start = time.monotonic()
        reply = connection.send([['MULTI'], *commands, ['EXEC']])[-1]
        outcome = self._outcome(reply)
        if outcome == OK:
            # A lock that has expired and has no new holder passes LOCK.CHECK, but cannot be released.
            self.unexpected += [f'error inside EXEC: {part.text}' for command, part in zip(commands, reply)
                                if isinstance(part, RespError) and (command[0], part.word) != ('LOCK.RELEASE', 'STALE')]
            steps = with_results(steps, reply)
        self._record(kind, connection, steps, start, outcome)
        return outcome == OK

    def _pipeline(self, kind, connection, steps):
        """Sends the steps as separate commands in one write. Returns their transactions.

        Commands on different keys may overlap (docs/promises.md), so only those on one key are ordered.
        """
        start, recorded, latest = time.monotonic(), [], {}
        for step, reply in zip(steps, connection.send([command_of(step) for step in steps])):
            outcome = self._outcome(reply)
            done = with_results([step], [reply]) if outcome == OK else [step]
            latest[step[1]] = self._record(kind, connection, done, start, outcome, latest.get(step[1]))
            recorded.append(latest[step[1]])
        return recorded

    def _script(self, connection, steps):
        start = time.monotonic()
        arguments = [f'{element} ' if kind == APPEND else '' for kind, _, element in steps]
        reply = connection.send([['EVAL', SCRIPT, len(steps), *(name for _, name, _ in steps), *arguments]])[0]
        outcome = self._outcome(reply)
        self._record('script', connection, with_results(steps, reply) if outcome == OK else steps, start, outcome)
        return outcome == OK

    def _random_steps(self, chance):
        """Returns random steps on a few keys, for contention. The keys change over time, so that values stay short."""
        first = len(self.history) // 300
        names = [f'app:{first + chance.randrange(4)}' for _ in range(chance.randint(1, 4))]
        return [(APPEND, name, next(self.elements)) if chance.random() < 0.4 else (READ, name, []) for name in names]

    def _mixed(self, connections, home, chance):
        connection, steps, choice = connections[home], self._random_steps(chance), chance.random()
        if choice < 0.5:
            return all(txn.outcome == OK for txn in self._pipeline('pipeline', connection, steps))
        if choice < 0.7:
            return self._script(connection, steps)
        if choice < 0.75:
            message, key = next(self.elements), steps[0][1]
            self.key_of[message] = key
            steps += [(APPEND, key, next(self.elements)), (APPEND, TOPIC, message)]
        return self._exec('transaction', connection, steps, [command_of(step) for step in steps])

    def _locker(self, connections, home, chance):
        """Reads a key under a lock and overwrites it with one more element. A stale read would lose an update."""
        connection, start = connections[home], time.monotonic()
        reply = connection.send([['LOCK.ACQUIRE', LOCK, 'EXCLUSIVE', 'TTL', 1000, 'WAIT', 500]])[0]
        if self._outcome(reply) != OK:
            return False
        grant = as_map(reply)
        self.grants.append((start, time.monotonic(), grant['token']))
        read, = self._pipeline('read under a lock', connections[chance.choice(self.nodes)], [(READ, GUARDED, [])])
        release = ['LOCK.RELEASE', LOCK, grant['lock_id']]
        if read.outcome != OK:
            connection.send([release])
            return False
        element = next(self.elements)
        write = ['SET', GUARDED, ' '.join(map(str, read.steps[0][2] + [element]))]
        return self._exec('update under a lock', connection, [(APPEND, GUARDED, element)],
                          [write, ['LOCK.CHECK', LOCK, grant['token']], release])

    def _consumer(self, connections, home, chance):
        """Consumes messages, reads the key written with each, and acknowledges each in a transaction with a write."""
        connection, start = connections[home], time.monotonic()
        reply = connection.send([['QUEUE.CONSUME', TOPIC, 'GROUP', 'g', 'CONSUMER', 'c', 'COUNT', 4, 'BLOCK', 200]])[0]
        if self._outcome(reply) != OK:
            return False
        for delivery in map(as_map, reply or []):
            message, element = int(delivery['payload']), next(self.elements)
            self._record('delivery', connection, [(OBSERVE, TOPIC, message)], start, OK)
            self._pipeline('read after a delivery', connections[chance.choice(self.nodes)],
                           [(READ, self.key_of[message], [])])
            self.message_of[element] = message
            step = (APPEND, DONE, element)
            self._exec('acknowledgement', connection, [step],
                       [command_of(step), ['QUEUE.ACK', TOPIC, 'GROUP', 'g', delivery['receipt']]])
        return True

    def _intruder(self, connections, home, chance):
        """Attempts a forbidden write. It is not in the history, so the checker fails if it is applied."""
        user = chance.choice([None, 'reader', 'deleted'])
        write = ['APPEND', FORBIDDEN, f'{next(self.elements)} ']
        commands = chance.choice([[write], [['MULTI'], write, ['EXEC']], [['EVAL', SCRIPT, 1, *write[1:]]]])
        with contextlib.closing(Connection(home, user)) as connection:
            reply = connection.send(commands)[-1]
        if not isinstance(reply, RespError):
            self.unexpected.append(f'access: {home.name} ran {commands} for user {user}')
        self.successes['refused intruder'] += getattr(reply, 'word', '') in ('NOAUTH', 'NOPERM')
        return False

    def wait_for_progress(self, when, kinds, count):
        """Waits until each kind of operation has succeeded `count` more times."""
        before = self.successes.copy()
        wait_for(f'{kinds} to succeed {when}', lambda: self.unexpected or all(
            self.successes[kind] >= before[kind] + count for kind in kinds), 60)
        assert not self.unexpected, self.unexpected[:5]

    def finish(self):
        """Lets the consumer empty the topic, stops all clients, and returns the anomalies of the history."""
        self.draining.set()
        for thread in self.threads[:-1]:
            thread.join()
        with self.nodes[0].client(timeout=30) as client:
            def say(*command):
                return retry(client.cmd, *command, words=('LOADING', 'NOQUORUM', 'BUSY', 'UNCERTAIN'), timeout=60)

            def published():
                messages = []
                while page := say('QUEUE.PEEK', TOPIC, 0, len(messages), 'COUNT', 1000):
                    messages += [int(as_map(message)['payload']) for message in page]
                return messages

            say('AUTH', 'admin', 'secret')
            strays = [f'wrong database: {name} is in database 0' for name in say('KEYS', '*')]
            say('SELECT', 1)
            wait_for('every message to be processed', lambda: len(elements_of(say('GET', DONE))) >= len(published()), 60)
            self.__exit__()
            names = {name for txn in self.history for _, name, _ in txn.steps} | {FORBIDDEN}
            final = {name: published() if name == TOPIC else elements_of(say('GET', name)) for name in names}
        return (self.unexpected + strays + anomalies(self.history, final) + list(token_anomalies(self.grants)) +
                processing_anomalies(final[TOPIC], [self.message_of[element] for element in final[DONE]]))
