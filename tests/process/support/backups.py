"""Takes and restores backups, rescues a survivor, and inspects data directories."""
import json
import os
import subprocess
import threading

from harness import BINARY, acquire, retry
from queue_help import spread
from resp import RespError
from support.compat_data import differences, upgraded

# The reply fields that a restore may change (docs/backup.md).
CHANGED = ('end', 'next', 'generation', 'rebalances', 'members', 'waiters', 'queue_length')


def tool(*words, code=0, env=None, wrapper=(), binary=BINARY):
    """Runs the CLI and checks its exit code. Returns its stdout followed by its stderr."""
    done = subprocess.run([*wrapper, binary, *words], capture_output=True, text=True, check=False, env={**os.environ, **(env or {})})
    assert done.returncode == code, f'exit code {done.returncode}, expected {code}: {done.stdout[-300:]}{done.stderr[-500:]}'
    return done.stdout + done.stderr


def back_up(cluster, path, code=0, binary=BINARY):
    addresses = ','.join(f'127.0.0.1:{node.resp}' for node in cluster.nodes)
    return tool('backup', path, '--nodes', addresses, *cluster.nodes[0].tls_options(), code=code, binary=binary)


def restore(path, cluster, code=0):
    """Restores a backup into the data directory of the cluster's first node, using that node's settings, and no lock pause."""
    node = cluster.nodes[0]
    return tool('restore', path, '--lock-pause', '0', code=code, env=node.env)


class Work(threading.Thread):
    """A client that locks, publishes and writes until it is stopped. It records every token, offset and session ID."""

    def __init__(self, node, name):
        super().__init__(daemon=True)
        self.client, self.name, self.going = node.client(timeout=30), name, True
        self.tokens, self.offsets, self.sessions, self.failed = [], [], [], None

    def step(self, i):
        lock = acquire(self.client, f'{self.name}{i % 7}', 'OWNER', f'{self.name}-{i}', 'TTL', 600000)
        self.tokens.append(int(lock['token']))
        retry(self.client.cmd, 'LOCK.RELEASE', f'{self.name}{i % 7}', lock['lock_id'])
        message = retry(self.client.cmd, 'QUEUE.PUBLISH', 'work', f'{self.name} {i}', 'KEY', f'k{i % 50}')
        self.offsets.append(int(message.split(':')[2]))
        retry(self.client.cmd, 'SET', f'{self.name}:{i % 100}', i)
        if i % 10 == 0:
            self.sessions.append(int(retry(self.client.cmd, 'SESSION.CREATE', 'TTL', 600000)))

    def run(self):
        try:
            for i in range(10 ** 9):
                if not self.going:
                    return
                self.step(i)
        except (AssertionError, RespError, OSError) as error:
            self.failed = error

    def stop(self):
        self.going = False
        self.join()
        assert self.failed is None, self.failed


def fill(say):
    for i in range(200):
        say('SET', f'key{i}', f'value{i}')
    say('QUEUE.CREATE', 'jobs', 'PARTITIONS', 3, *spread(say))
    ids = [say('QUEUE.PUBLISH', 'jobs', f'job{i}', 'KEY', f'k{i}') for i in range(60)]
    taken = say('QUEUE.CONSUME', 'jobs', 'GROUP', 'billing', 'CONSUMER', 'c', 'COUNT', 25)
    for message in taken[:20]:
        say('QUEUE.ACK', 'jobs', 'GROUP', 'billing', message['receipt'])
    say('XADD', 'stream', '5-1', 'field', 'value')
    return ids, {message['payload'] for message in taken[:20]}, taken


def consume_all(say, topic, group):
    """Consumes and acknowledges messages until none is left, and returns them."""
    found = []
    while True:
        came = say('QUEUE.CONSUME', topic, 'GROUP', group, 'CONSUMER', 'c2', 'COUNT', 100, 'BLOCK', 300) or []
        if not came:
            return found
        found += came
        for message in came:
            say('QUEUE.ACK', topic, 'GROUP', group, message['receipt'])


def but_for(expected, names):
    """Returns the expected reply with the named fields removed at every level."""
    if isinstance(expected, dict):
        return {name: but_for(value, names) for name, value in expected.items() if name not in names}
    return [but_for(value, names) for value in expected] if isinstance(expected, list) else expected


def check_restored(path, cluster, stage):
    cluster.start()
    kept = [(command, but_for(expected, CHANGED)) for command, expected in upgraded(stage)['ask'] if 'MEMBERS' not in command]
    wrong = differences(cluster, {'ask': kept, 'do': []})
    assert not wrong, f'{path}: {len(wrong)} answers differ\n' + '\n'.join(wrong[:20])


def rescue(old, cluster, *options, code=0):
    """Rescues a data directory into that of the cluster's first node, with no lock pause."""
    return tool('rescue', old, '--lock-pause', '0', *options, code=code, env=cluster.nodes[0].env)


def inspect(path, code=0):
    """Runs `synaxis inspect --json` and checks its exit code. Returns the parsed report, or stderr if there is none."""
    done = subprocess.run([BINARY, 'inspect', path, '--json'], capture_output=True, text=True, check=False)
    assert done.returncode == code, f'exit code {done.returncode}, expected {code}: {done.stderr[-500:]}{done.stdout[-500:]}'
    return json.loads(done.stdout) if done.stdout else done.stderr


def flip(path, at):
    with open(path, 'r+b') as stream:
        stream.seek(at)
        byte = stream.read(1)[0]
        stream.seek(at)
        stream.write(bytes([byte ^ 1]))


def files_of(node, kind):
    return sorted(os.path.join(node.data, name) for name in os.listdir(node.data) if name.startswith(kind))
