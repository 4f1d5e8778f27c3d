"""Defines the `tenants` and `full` data sets, which have the records that cluster version 11 added.

The `tenants` sets have quotas, databases that have filled them, consumer groups at their limits, and messages whose
deliveries have failed. The `full` set has a database that has filled the node's memory, without a quota. As in
compat_contents.py, the `early` records end up in snapshots, and the `late` ones only in the log.
"""
import contextlib
from collections.abc import Iterator

from harness import wait_for
from resp import RespError
from support.compat_contents import DAY_MS, Command, Say
from support.compat_version_10 import MONTH_MS, PATIENT, consume

TIMES = ('early', 'late')
GROUP = ('GROUP', 'workers')
VALUE = 'x' * 4000
QUOTA_BYTES = 32 << 10
# These databases have filled their quota for keys, and for queues.
FULL_OF_KEYS = {'early': 1, 'late': 2}
FULL_OF_MESSAGES = {'early': 3, 'late': 4}
# These databases have a lock and a message, and are above their quotas for locks and for the disk.
WITHOUT_ROOM = {'early': 5, 'late': 6}
# The limits of each kind of topic, and the number of messages that they let into flight.
LIMITS: dict[str, tuple[Command, int]] = {
    'concurrent': (['CONCURRENCY', 3], 3),
    'rated': (['RATE', 1, MONTH_MS, 'BURST', 3], 3),
    'split': (['CONCURRENCY', 4, 'RATE', 2, MONTH_MS, 'BURST', 6, 'SPLIT'], 4),
}
SPLIT_PARTITIONS = 2
# The payloads of the messages whose first delivery has ended, in the order of their offsets.
FAILURES = ('nacked, waiting', 'nacked, due', 'handed back', 'timed out')
FULL_SETTINGS = {'GROUPS': '1', 'CACHE_MEMORY': '8mb', 'QUEUE_MEMORY': '1mb'}
LARGEST = 1  # the database that fills the `full` set


@contextlib.contextmanager
def selected(say: Say, database: int) -> Iterator[None]:
    say('SELECT', database)
    yield
    say('SELECT', 0)


def refusal(say: Say, *command: object) -> str:
    """Returns the first word of the command's error, or '' if it succeeds."""
    try:
        say(*command)
    except RespError as error:
        return str(error.word)
    return ''


def quotas(when: str) -> dict[str, int]:
    return {f'maxmemory-db{FULL_OF_KEYS[when]}': QUOTA_BYTES, f'queue-memory-db{FULL_OF_MESSAGES[when]}': QUOTA_BYTES,
            f'lock-memory-db{WITHOUT_ROOM[when]}': 1, f'disk-db{WITHOUT_ROOM[when]}': 1}


def fill_keys(say: Say, database: int, value: str) -> None:
    """Writes keys until even one of the size of VALUE is refused."""
    with selected(say, database):
        for text in (value, VALUE):
            while not (word := refusal(say, 'SET', f'key {say("DBSIZE")}', text)):
                pass
            assert word == 'OOM', word


def fill_messages(say: Say, database: int) -> None:
    """Fills the memory for queues with dead letters. Four more follow the first refusal, so the database is clearly full."""
    def reject(count: int) -> None:
        for message in consume(say, 'poison', 'workers', count):
            say('QUEUE.NACK', 'poison', *GROUP, message['receipt'], 'FATAL', 'REASON', VALUE)

    with selected(say, database):
        say('QUEUE.CREATE', 'poison', 'PARTITIONS', 1, *PATIENT)
        say('QUEUE.PUBLISHBATCH', 'poison', 4, *['job'] * 4)
        while not (word := refusal(say, 'QUEUE.PUBLISH', 'poison', 'job')):
            reject(1)
        assert word == 'OOM', word
        reject(4)


def reach_limits(say: Say, when: str) -> None:
    """Takes as many messages as each topic's limits allow. The list TOPIC:receipts names these deliveries."""
    for kind, (limits, admitted) in LIMITS.items():
        topic = f'{when}:{kind}'
        say('QUEUE.CREATE', topic, 'PARTITIONS', SPLIT_PARTITIONS if 'SPLIT' in limits else 1, *PATIENT)
        say('QUEUE.LIMIT', topic, *GROUP, *limits)
        for number in range(20):
            say('QUEUE.PUBLISH', topic, f'job {number}', 'KEY', number)
        say('RPUSH', f'{topic}:receipts', *(message['receipt'] for message in consume(say, topic, 'workers', admitted)))


def failure_states(when: str) -> Command:
    topic = f'{when}:failed'
    return ['QUEUE.STATE', topic, *GROUP, 'ID', *(f'{topic}:0:{offset}' for offset in range(len(FAILURES)))]


def fail_deliveries(say: Say, when: str) -> None:
    topic = f'{when}:failed'
    say('QUEUE.CREATE', topic, 'PARTITIONS', 1, *PATIENT)
    say('QUEUE.PUBLISHBATCH', topic, len(FAILURES), *FAILURES)
    waiting, due, handed_back, timed_out = ([topic, *GROUP, message['receipt']] for message in consume(say, topic, 'workers', len(FAILURES)))
    say('QUEUE.NACK', *waiting, 'REASON', 'try tomorrow')
    say('QUEUE.NACK', *due, 'DELAY', 0, 'REASON', 'try again')
    say('QUEUE.NACK', *handed_back, 'SILENT', 'DELAY', 0)
    say('QUEUE.EXTEND', *timed_out, 10)
    wait_for('the visibility timeout', lambda: say('QUEUE.LAG', topic, *GROUP)['in_flight'] == 0)


def fill(say: Say, when: str) -> None:
    with selected(say, WITHOUT_ROOM[when]):
        say('LOCK.ACQUIRE', 'held', 'EXCLUSIVE', 'OWNER', 'holder', 'TTL', DAY_MS)
        say('QUEUE.CREATE', 'stored', 'PARTITIONS', 1)
        say('QUEUE.PUBLISH', 'stored', VALUE)
    for name, size in quotas(when).items():
        say('CONFIG', 'SET', name, f'{size}b')
    fill_keys(say, FULL_OF_KEYS[when], VALUE)
    fill_messages(say, FULL_OF_MESSAGES[when])
    reach_limits(say, when)
    fail_deliveries(say, when)


def fill_node(say: Say, when: str) -> None:
    """Writes the `full` set. The early records take about half of each kind of memory, and the late ones the rest."""
    if when == 'late':
        fill_keys(say, LARGEST, VALUE * 25)
        fill_messages(say, LARGEST)
        return
    with selected(say, LARGEST):
        say('SET', 'early', VALUE * 1000)
        say('QUEUE.CREATE', 'reminders', 'PARTITIONS', 1)
        for _ in range(50):
            say('QUEUE.PUBLISHBATCH', 'reminders', 50, *range(50), 'DELAY', MONTH_MS)


def database_questions(keys: int, messages: int) -> list[Command]:
    return [['SELECT', keys, 'DBSIZE'], ['SELECT', keys, 'STRLEN', 'key 1'], ['SELECT', messages, 'QUEUE.LAG', 'poison', *GROUP]]


def full_questions() -> list[Command]:
    return [*database_questions(LARGEST, LARGEST), ['SELECT', LARGEST, 'STRLEN', 'early'], ['SELECT', LARGEST, 'QUEUE.INFO', 'reminders']]


def questions() -> list[Command]:
    asked: list[Command] = []
    for when in TIMES:
        asked += [['CONFIG', 'GET', name] for name in quotas(when)]
        asked += database_questions(FULL_OF_KEYS[when], FULL_OF_MESSAGES[when])
        asked += [['QUEUE.LAG', f'{when}:{kind}', *GROUP] for kind in (*LIMITS, 'failed')]
        asked.append(failure_states(when))
    return asked


def acts() -> list[Command]:
    """Returns the commands with which a worker receives the failed messages that are due."""
    members: list[Command] = [[f'{when}:failed', *GROUP, 'CONSUMER', 'one'] for when in TIMES]
    return [command for member in members
            for command in (['QUEUE.JOIN', *member, 'TTL', DAY_MS, 'SHARED'], ['QUEUE.CONSUME', *member, 'COUNT', 100, 'SHARED'])]
