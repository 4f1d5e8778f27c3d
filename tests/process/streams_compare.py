"""Runs streams_script.py's scenarios against a server and makes replies comparable: ids that a server made get names, times go."""
import contextlib
import os
import re
import shlex
import shutil
import subprocess
import tempfile
import time

import harness
from harness import SLOW, Skip, free_port, wait_for
from resp import Client, RespError, encode, text

MADE_ID = re.compile(r'\d{13}-\d+')
TIMES = ('idle', 'inactive', 'seen-time', 'active-time')
KEYS = ('a', 'b', 'bb', 'c', 'd', 'n', 'none', 'new', 'gone')


def differences(about):
    """Returns the text of each subject in one list of docs/commands.md, "What differs from Redis"."""
    with open(os.path.join(harness.ROOT, 'docs', 'commands.md'), encoding='utf-8') as stream:
        section = stream.read().split(f'\n### Differences in {about}\n')[1].split('\n#')[0]
    return dict(item.partition('.**')[::2] for item in section.split('\n- **')[1:])


def documented(about):
    return list(differences(about))


class Redis:
    """A real Redis server for one test, in memory, on a free port; a context manager."""

    def __init__(self, *options, program=None, version='7.0'):
        self.options, self.version = options, version
        self.program = program or shutil.which('redis-server') or shutil.which('redis-server', path=os.path.join(harness.ROOT, '.run', 'tools'))
        if not self.program:
            raise Skip('redis-server is not installed')
        found = subprocess.run([self.program, '--version'], capture_output=True, text=True, check=True).stdout
        if f' v={version}.' not in found:
            raise Skip(f'this compares with Redis {version}, here is {found.strip()}')

    def __enter__(self):
        self.port, self.base = free_port(), tempfile.mkdtemp(prefix='synaxis-redis-')
        self.proc = subprocess.Popen([self.program, '--port', str(self.port), '--bind', '127.0.0.1', '--save', '', '--dir', self.base, *self.options],
                                     stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, env={**os.environ, 'LC_ALL': 'C'},
                                     preexec_fn=harness._die_with_parent)
        try:
            wait_for('redis-server to answer', self._answers)
        except BaseException:
            self.__exit__()
            raise
        return self

    def _answers(self):
        assert self.proc.poll() is None, f'redis-server ended with {self.proc.returncode}'
        with Client(self.port) as client:
            return client.cmd('PING') == 'PONG'

    def __exit__(self, *_):
        self.proc.kill()
        self.proc.wait()
        shutil.rmtree(self.base, ignore_errors=True)


def consumer_creations(words):
    """Returns the commands with which Redis 7.0 creates the consumer that later versions create even if `words` finds
    nothing. Their subcommand is in lower case, so that a test can tell them from its own."""
    upper = [word.upper() for word in words]
    if upper[0] in ('XCLAIM', 'XAUTOCLAIM'):
        return [['XGROUP', 'createconsumer', *words[1:4]]]
    if upper[:2] != ['XREADGROUP', 'GROUP'] or 'STREAMS' not in upper:
        return []
    rest = words[upper.index('STREAMS') + 1:]
    return [['XGROUP', 'createconsumer', key, *words[2:4]] for key in rest[:len(rest) // 2]]


def without_times(value):
    """Replaces the Unix times in the reply of XINFO STREAM FULL, which are its only large numbers."""
    if isinstance(value, dict):
        return {k: without_times(v) for k, v in value.items()}
    if isinstance(value, list):
        return [without_times(v) for v in value]
    return 'ms' if isinstance(value, int) and abs(value - time.time() * 1000) < 3_600_000 else value


class Replies:
    """One server's replies to the steps of one scenario. Its keys get a prefix of the scenario's own, which replies do not show."""

    def __init__(self, port, proto, prefix):
        self.port, self.proto, self.prefix = port, proto, prefix
        self.clients, self.made = {}, []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for client in self.clients.values():
            with contextlib.suppress(OSError):
                client.close()

    def client(self, name=''):
        if name not in self.clients:
            self.clients[name] = Client(self.port, proto=self.proto, timeout=20 * SLOW)
        return self.clients[name]

    def step(self, line):
        """The comparable reply of one step; None of one whose reply is read later."""
        if line.startswith('... '):
            return self.plain(line, self.client(line[4:]).read(20 * SLOW))
        name = ''
        if line.startswith('@'):
            name, line = line[1:].split('& ', 1)
        client = self.client(name)
        client.send(encode(*(self.prefix + w if w in KEYS else w for w in shlex.split(line))))
        return None if name else self.plain(line, client.read(20 * SLOW))

    def plain(self, line, reply):
        """A reply without what is different at every run."""
        if isinstance(reply, RespError):
            return '-' + reply.text.replace(self.prefix, '')
        reply = text(reply)
        if line.upper().startswith('XPENDING') and isinstance(reply, list) and reply and isinstance(reply[0], list):
            reply = [[i, consumer, 'ms' if idle >= 0 else idle, n] for i, consumer, idle, n in reply]
        if ' FULL' in line.upper():
            reply = without_times(reply)
        return self.named(reply)

    def named(self, value, key=None):
        if isinstance(value, dict):
            return {k.replace(self.prefix, ''): self.named(v, k) for k, v in value.items()}
        if isinstance(value, list):
            before = [None, *value]
            return [self.named(v, before[i] if i % 2 and isinstance(before[i], str) else None) for i, v in enumerate(value)]
        if isinstance(value, str) and MADE_ID.fullmatch(value):
            if value not in self.made:
                self.made.append(value)
            return f'id {self.made.index(value) + 1}'
        if key in TIMES and isinstance(value, int) and value >= 0:
            return 'ms'
        return value.replace(self.prefix, '') if isinstance(value, str) else value


def steps_of(script):
    """[(command, names of its known differences, is it to be repeated?)] of a scenario."""
    out = []
    for line in filter(None, (line.strip() for line in script.splitlines())):
        known = ()
        if line.startswith('!'):
            known, line = line[1:].split(' ', 1)
            known = tuple(known.split(','))
        again = line.startswith('~ ')
        out.append((line[2:] if again else line, known, again))
    return out
