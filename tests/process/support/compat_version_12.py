"""Defines the `tasks` data sets, which have the jobs of both task libraries, and the records that cluster version 12 added.

As in compat_contents.py, the `early` records end up in snapshots, and the `late` ones only in the log. The hash `jobs` has
the IDs of each queue's jobs, and the hash `statuses` has what the release's own library reported about them.
"""
import json
import os
import shutil
import subprocess
import sys
import tempfile
from typing import Any

from harness import ROOT, SLOW, Node, wait_for
from support.compat_contents import DAY_MS, Command, Say
from support.compat_version_10 import MONTH_MS, PATIENT, consume

TIMES = ('early', 'late')
LANGUAGES = ('python', 'node')
GROUP = ('GROUP', 'workers')
PROGRAMS = os.path.join(ROOT, 'tests', 'programs', 'stored_tasks')
PLACEMENTS = ('COLOCATE', 'SPREAD')
# The payloads of the messages whose first delivery has ended, in the order of their offsets.
FAILURES = ('waiting', 'due', 'promoted', 'timed out')


def run_shop(clients: str, language: str, node: Node, *arguments: str) -> Any:
    """Runs the application with a library from the folder `clients`, and returns what it has printed as JSON."""
    with tempfile.TemporaryDirectory() as folder:
        os.mkdir(f'{folder}/node_modules')
        os.symlink(f'{clients}/node', f'{folder}/node_modules/synaxis')
        command = [sys.executable, f'{PROGRAMS}/shop.py'] if language == 'python' else ['node', shutil.copy(f'{PROGRAMS}/shop.mjs', folder)]
        # An interpreter without redis-py uses Debian's.
        env = {**os.environ, 'SYNAXIS_NODES': f'127.0.0.1:{node.resp}', 'PYTHONPATH': f'{clients}/python:/usr/lib/python3/dist-packages'}
        done = subprocess.run([*command, *arguments], env=env, capture_output=True, text=True, timeout=60 * SLOW, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def store_jobs(clients: str, node: Node, say: Say, when: str) -> None:
    for language in LANGUAGES:
        queue = f'{when}-{language}'
        jobs = run_shop(clients, language, node, 'store', queue)
        say('HSET', 'jobs', queue, json.dumps(jobs))
        say('HSET', 'statuses', queue, json.dumps(run_shop(clients, language, node, 'status', *jobs.values())))


def fail_deliveries(say: Say, topic: str) -> None:
    """Ends deliveries in each way that a message remembers. The retries that are due wait behind a backlog."""
    say('QUEUE.CREATE', topic, 'PARTITIONS', 1, *PATIENT)
    say('QUEUE.PUBLISHBATCH', topic, len(FAILURES) + 1, *FAILURES, 'backlog')
    waiting, due, promoted, timed_out = ([topic, *GROUP, message['receipt']] for message in consume(say, topic, 'workers', len(FAILURES)))
    say('QUEUE.NACK', *waiting, 'REASON', 'try tomorrow')
    say('QUEUE.NACK', *due, 'DELAY', 0, 'REASON', 'try again')
    say('QUEUE.NACK', *promoted, 'REASON', 'try when told')
    assert say('QUEUE.PROMOTE', topic, *GROUP, 'ID', f'{topic}:0:2') == 1
    say('QUEUE.EXTEND', *timed_out, 10)
    wait_for('the visibility timeout', lambda: say('QUEUE.LAG', topic, *GROUP)['in_flight'] == 0)


def unique_publish(when: str, attempt: str) -> Command:
    return ['QUEUE.PUBLISH', f'{when}:COLOCATE', 'unique', 'ID', 'order 7', 'NX', 'NONCE', f'the nonce of the {attempt} attempt']


def fill(say: Say, when: str) -> None:
    for placement in PLACEMENTS:
        topic = f'{when}:{placement}'
        say('QUEUE.CREATE', topic, 'PARTITIONS', 3, 'BACKOFF', 120_000, placement)
        for number in range(20):  # No partition stays empty, because a restore moves the start of an empty one.
            say('QUEUE.PUBLISH', topic, f'job {number}', 'KEY', number)
        say('QUEUE.SEEK', topic, *GROUP, 'BEGIN')
        say('QUEUE.PAUSE', topic, *GROUP, 'FOR', MONTH_MS)
    fail_deliveries(say, f'{when}:failed')
    say(*unique_publish(when, 'first'))
    key, mark = f'{when}:numbered', 0
    while not (reply := say('SET', key, 'written', 'SINCE', f'{mark}/1/{when}'))[0]:
        mark = reply[1]
    say('SET', key, 'overwritten')
    # The user's line says that this is the second creation of its name.
    say('ACL', 'SETUSER', when, 'on', '>first')
    say('ACL', 'DELUSER', when)
    say('ACL', 'SETUSER', when, 'on', '>second', 'worker', '~*', '+@all')


def topic_questions(topic: str, group: str) -> list[Command]:
    return [['QUEUE.INFO', topic], ['QUEUE.LAG', topic, 'GROUP', group], ['QUEUE.PEEK', topic, 0, 0, 'COUNT', 100],
            ['QUEUE.DLQ', topic, 'GROUP', group, 'COUNT', 100]]


def job_questions(say: Say) -> list[Command]:
    asked: list[Command] = [['SELECT', 0, 'DBSIZE'], *(['GET', key] for key in sorted(say('KEYS', '{*}:task:*')))]
    return asked + [command for when in TIMES for language in LANGUAGES for command in topic_questions(f'{when}-{language}', 'tasks')]


def questions() -> list[Command]:
    asked: list[Command] = []
    for when in TIMES:
        asked += [command for kind in (*PLACEMENTS, 'failed') for command in topic_questions(f'{when}:{kind}', 'workers')]
        asked += [['QUEUE.STATE', f'{when}:failed', *GROUP, 'ID', *(f'{when}:failed:0:{offset}' for offset in range(len(FAILURES)))],
                  ['GET', f'{when}:numbered'], ['ACL', 'GETUSER', when]]
    return asked


def acts() -> list[Command]:
    """Returns the commands with which clients repeat a publish, and with which a worker receives the retries in their order."""
    done = [unique_publish('late', 'first'), unique_publish('late', 'second')]
    for when in TIMES:
        member: Command = [f'{when}:failed', *GROUP, 'CONSUMER', 'one']
        done += [['QUEUE.JOIN', *member, 'TTL', DAY_MS, 'SHARED'], ['QUEUE.CONSUME', *member, 'COUNT', 100, 'SHARED', 'PREVIOUS']]
    return done
