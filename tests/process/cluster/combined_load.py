"""Clients that use transactions, scripts, pipelines, streams, locks, a queue and users together, and record what they see.

Strings, streams and the topic are lists in the sense of list_append.py (combined_lists.py). No name has a tag.
"""
import collections
import contextlib
import dataclasses
import hashlib
import itertools
import random
import threading
import time

from cluster.combined_lists import (DRAIN, RETIRED, RUN_COMMANDS, SPOOL, STREAM, STRING, TOPIC, commands_of, drained, elements_of, removals, script_arguments,
                                    with_results)
from cluster.list_append import APPEND, FAILED, OBSERVE, OK, READ, UNKNOWN, Transaction, anomalies
from harness import SLOW, retry, wait_for
from resp import Client, RespError, as_map, encode, text

DONE, GUARDED, FORBIDDEN, LOCK = 'app:done', 'app:guarded', 'app:forbidden', 'app:lock'
# These errors promise that nothing was done.
REFUSALS = {'LOADING', 'NOQUORUM', 'NOREPLICAS', 'BUSY', 'EXECABORT', 'FENCED', 'STALE', 'STALERECEIPT', 'TIMEOUT', 'UNBLOCKED',
            'NOAUTH', 'NOPERM'}
# This text is sent once, to one node. After that all clients use its SHA.
LOADED = '-- loaded once' + RUN_COMMANDS
LOADED_SHA = hashlib.sha1(LOADED.encode()).hexdigest()


@dataclasses.dataclass
class Unit:
    """A command, script or transaction that carries out `steps` atomically. The last command's reply has the results."""

    kind: str
    steps: list
    commands: list


def single(step, kind='command'):
    return Unit(kind, [step], commands_of([step]))


def transaction(steps, commands, kind='transaction'):
    return Unit(kind, steps, [['MULTI'], *commands, ['EXEC']])


def forgive_lost_writes(history, final, on_copies, faults):
    """Returns the history without the losses that write-back permits.

    A write in `on_copies` may be lost if it overlaps one of the (start, end) in `faults`. Only reads in `on_copies` may
    have seen it, because transactions and scripts read what is in the log.
    """
    stored = {(name, element) for name, elements in final.items() for element in elements}
    lost = {append for txn in on_copies for append in txn.appends() if append not in stored and txn.outcome != FAILED and
            any(txn.end >= start and txn.start <= end for start, end in faults)}

    def is_affected(txn):
        return any((name, element) in lost for kind, name, value in txn.steps for element in (value if kind == READ else [value]))
    return [txn for txn in history if txn not in on_copies or not is_affected(txn)]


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
        self.greeting = ([['AUTH', user, 'secret']] if user else []) + [['SELECT', 0]]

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


@contextlib.contextmanager
def administrator(node):
    """Yields a function that sends a command as user admin, and repeats it while the cluster is unavailable."""
    with node.client(timeout=30) as client:
        def say(*command):
            return retry(client.cmd, *command, words=('LOADING', 'NOQUORUM', 'NOREPLICAS', 'BUSY', 'UNCERTAIN'), timeout=60)

        say('AUTH', 'admin', 'secret')
        yield say


class CombinedLoad:
    """A context manager that runs the clients, each in a thread."""

    def __init__(self, nodes, seed):
        self.nodes, self.seed = nodes, seed
        self.write_back = nodes[0].env.get('CACHE_WRITE_POLICY') == 'back'
        self.history, self.grants, self.unexpected = [], [], []
        self.on_copies = set()  # The transactions that cached copies may serve.
        self.faults = []  # The (start, end) of each fault.
        self.successes = collections.Counter()
        self.elements = itertools.count(1)
        self.message_of = {}  # Maps each element of DONE to the message whose processing it records.
        self.key_of = {}  # Maps each message to a key that the same transaction appended to.
        self.stopping, self.draining = threading.Event(), threading.Event()
        self.threads = []

    def __enter__(self):
        self._set_up()
        roles = [(self._mixed, node) for node in self.nodes for _ in range(2)]
        roles += [(role, node) for node in self.nodes for role in (self._locker, self._drainer, self._intruder)]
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
            retry(client.cmd, *command, words=('LOADING', 'NOQUORUM', 'NOREPLICAS', 'BUSY', 'UNCERTAIN'), timeout=60)

        with self.nodes[0].client(timeout=30) as client:
            say('SCRIPT', 'LOAD', LOADED)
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

    def _send(self, connection, *units):
        """Sends the units in one write, and records them. Returns their transactions."""
        start, recorded = time.monotonic(), []
        replies = iter(connection.send([command for unit in units for command in unit.commands]))
        end = time.monotonic()
        for unit in units:
            reply = [next(replies) for _ in unit.commands][-1]
            txn = Transaction(unit.steps, start, end, self._outcome(reply), label=f'{unit.kind} at {connection.node.name}')
            is_single = unit.commands == commands_of(unit.steps)
            if txn.outcome == OK and unit.commands[-1] == ['EXEC']:
                txn.outcome = self._exec_outcome(unit.commands[1:-1], reply)
            if txn.outcome == OK:
                txn.steps = with_results(txn.steps, [reply] if is_single else reply)
            if unit.commands[0][0] in ('GET', 'MGET') or (unit.commands[0][0] == 'APPEND' and self.write_back):
                self.on_copies.add(txn)
            txn.after = tuple(earlier for earlier in recorded if self._keeps_order(earlier, txn))
            self.successes[unit.kind] += txn.outcome == OK
            recorded.append(txn)
        self.history += recorded
        return recorded

    def _exec_outcome(self, commands, replies):
        if replies is None:
            return FAILED
        # A lock that has expired and has no new holder passes LOCK.CHECK, but cannot be released.
        self.unexpected += [f'error inside EXEC: {command[:2]}: {reply.text}' for command, reply in zip(commands, replies)
                            if isinstance(reply, RespError) and (command[0], reply.word) != ('LOCK.RELEASE', 'STALE')]
        return OK

    def _keeps_order(self, first, second):
        """Returns whether two transactions of one pipeline must take effect in order. Those on cached copies may overlap."""
        if not {first, second} <= self.on_copies:
            return True
        return not {step[1] for step in first.steps}.isdisjoint(step[1] for step in second.steps)

    def _random_name(self, chance, prefix):
        """Chooses among a few lists, for contention. They change over time, so that values stay short."""
        return f'{prefix}{len(self.history) // 300 + chance.randrange(4 if prefix == STRING else 2)}'

    def _random_steps(self, chance, count, readable, writable):
        """Returns steps on lists whose names have the given prefixes."""
        return [(APPEND, self._random_name(chance, chance.choice(writable)), next(self.elements)) if chance.random() < 0.4 else
                (READ, self._random_name(chance, chance.choice(readable)), []) for _ in range(count)]

    def _random_unit(self, chance):
        choice, count = chance.random(), chance.randint(1, 4)
        small = [STRING, STRING, SPOOL]
        if choice < 0.05 and not self.write_back:
            names = [self._random_name(chance, STRING) for _ in range(count + 1)]
            return Unit('MGET', [(READ, name, []) for name in names], [['MGET', *names]])
        if choice < 0.6:
            return single(self._random_steps(chance, 1, [STRING] * 5 + [STREAM], small * 2 + [STREAM])[0])
        steps = self._random_steps(chance, count, small, small * 2 + [STREAM])
        commands = commands_of(steps)
        keys = sorted({command[1] for command in commands})
        if choice < 0.7:
            return Unit('script', steps, [['EVAL', RUN_COMMANDS, *script_arguments(commands, keys)]])
        if choice < 0.8:
            declared = keys if self.write_back else keys[:chance.randrange(2)]
            return Unit('loaded script', steps, [['EVALSHA', LOADED_SHA, *script_arguments(commands, declared)]])
        if choice < 0.83:
            message, key = next(self.elements), self._random_name(chance, STRING)
            self.key_of[message] = key
            steps += [(APPEND, key, next(self.elements)), (APPEND, TOPIC, message)]
        return transaction(steps, commands_of(steps))

    def _mixed(self, connections, home, chance):
        units = [self._random_unit(chance) for _ in range(chance.randint(1, 5))]
        return all(txn.outcome == OK for txn in self._send(connections[home], *units))

    def _drainer(self, connections, home, chance):
        """Moves a spool's elements from its stream to its string, and removes the stream. The list must stay the same."""
        connection, spool, retired = connections[home], self._random_name(chance, SPOOL), f'{RETIRED}{next(self.elements)}'
        removal = chance.choice(removals(spool, retired))
        keys, choice = [spool, drained(spool), retired], chance.random()
        if choice < 0.3:
            reply, = connection.send([['EVAL', DRAIN, *script_arguments(removal, keys)]])
            self.successes['drain by a script'] += self._outcome(reply) == OK and reply != []
        elif choice < 0.6:
            steps, move = [(APPEND, spool, next(self.elements))], ['EVAL', DRAIN, *script_arguments([], keys)]
            self._send(connection, transaction(steps, [*commands_of(steps), move, *removal], 'drain by a transaction'))
        else:
            watching, entries = connection.send([['WATCH', spool], ['XRANGE', spool, '-', '+']])
            if self._outcome(watching) == self._outcome(entries) == OK and entries:
                move = ['APPEND', drained(spool), ''.join(f'{element} ' for element in elements_of(entries))]
                self._send(connection, transaction([], [move, *removal], 'drain under WATCH'))
            connection.send([['UNWATCH']])
        return False

    def _locker(self, connections, home, chance):
        """Reads a key under a lock and overwrites it with one more element. A stale read would lose an update."""
        connection, start = connections[home], time.monotonic()
        reply = connection.send([['LOCK.ACQUIRE', LOCK, 'EXCLUSIVE', 'TTL', 1000, 'WAIT', 500]])[0]
        if self._outcome(reply) != OK:
            return False
        grant, step = as_map(reply), (READ, GUARDED, [])
        self.grants.append((start, time.monotonic(), grant['token']))
        read, = self._send(connections[chance.choice(self.nodes)], single(step, 'read under a lock'))
        release = ['LOCK.RELEASE', LOCK, grant['lock_id']]
        if read.outcome != OK:
            connection.send([release])
            return False
        element = next(self.elements)
        write = ['SET', GUARDED, ' '.join(map(str, read.steps[0][2] + [element]))]
        update = transaction([(APPEND, GUARDED, element)], [write, ['LOCK.CHECK', LOCK, grant['token']], release], 'update under a lock')
        return self._send(connection, update)[0].outcome == OK

    def _consumer(self, connections, home, chance):
        """Consumes messages, reads the key written with each, and acknowledges each in a transaction with a write."""
        connection, start = connections[home], time.monotonic()
        reply = connection.send([['QUEUE.CONSUME', TOPIC, 'GROUP', 'g', 'CONSUMER', 'c', 'COUNT', 4, 'BLOCK', 200]])[0]
        if self._outcome(reply) != OK:
            return False
        for delivery in map(as_map, reply or []):
            message, element = int(delivery['payload']), next(self.elements)
            self.history.append(Transaction([(OBSERVE, TOPIC, message)], start, time.monotonic(), label=f'delivery at {home.name}'))
            self._send(connections[chance.choice(self.nodes)], single((READ, self.key_of[message], []), 'read after a delivery'))
            self.message_of[element] = message
            steps, acknowledge = [(APPEND, DONE, element)], ['QUEUE.ACK', TOPIC, 'GROUP', 'g', delivery['receipt']]
            self._send(connection, transaction(steps, [*commands_of(steps), acknowledge], 'acknowledgement'))
        return True

    def _intruder(self, connections, home, chance):
        """Attempts a forbidden write. It is not in the history, so the checker fails if it is applied."""
        user = chance.choice([None, 'reader', 'deleted'])
        write = ['APPEND', FORBIDDEN, f'{next(self.elements)} ']
        script = ['EVAL', RUN_COMMANDS, *script_arguments([write], chance.choice([[], [FORBIDDEN]]))]
        commands = chance.choice([[write], [['MULTI'], write, ['EXEC']], [script]])
        with contextlib.closing(Connection(home, user)) as connection:
            reply = connection.send(commands)[-1]
        if not isinstance(reply, RespError):
            self.unexpected.append(f'access: {home.name} ran {commands} for user {user}')
        self.successes['refused intruder'] += getattr(reply, 'word', '') in ('NOAUTH', 'NOPERM')
        return False

    @contextlib.contextmanager
    def fault(self):
        """Encloses a fault. With write-back, it may lose the writes since the flush that is done here."""
        start = time.monotonic()
        for node in self.nodes if self.write_back else ():
            with administrator(node) as say:
                say('CACHE.FLUSH')
        yield
        self.faults.append((start, time.monotonic()))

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
        with administrator(self.nodes[0]) as say:
            def read(name):
                if name != TOPIC:
                    step = (READ, name, [])
                    return with_results([step], [say(*command) for command in commands_of([step])])[0][2]
                messages = []
                while page := say('QUEUE.PEEK', TOPIC, 0, len(messages), 'COUNT', 1000):
                    messages += [int(as_map(message)['payload']) for message in page]
                return messages

            say('SELECT', 1)
            strays = [f'wrong database: {name}' for name in say('KEYS', '*')]
            say('SELECT', 0)
            wait_for('every message to be processed', lambda: len(read(DONE)) >= len(read(TOPIC)), 60)
            wait_for('the retired streams to expire', lambda: say('KEYS', f'{RETIRED}*') == [])
            self.__exit__()
            final = {name: read(name) for name in {name for txn in self.history for _, name, _ in txn.steps} | {FORBIDDEN}}
        history = forgive_lost_writes(self.history, final, self.on_copies, self.faults)
        print(dict(self.successes), f'{len(self.history) - len(history)} commands wrote or read what write-back lost')
        return (self.unexpected + strays + anomalies(history, final) + list(token_anomalies(self.grants)) +
                processing_anomalies(final[TOPIC], [self.message_of[element] for element in final[DONE]]))
