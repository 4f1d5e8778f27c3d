"""Sends commands together, in a pipeline or a transaction."""
import hashlib

from harness import SLOW
from resp import encode, text


def together(client, *commands):
    """Sends MULTI, the commands and EXEC in one write, as a driver's pipeline does. Returns the reply to EXEC."""
    client.send(b''.join(encode(*words) for words in [('MULTI',), *commands, ('EXEC',)]))
    answers = [client.cmd_reply(10 * SLOW) for _ in range(len(commands) + 1)]
    assert answers == ['OK'] + ['QUEUED'] * len(commands), answers
    return text(client.read(10 * SLOW))


def sha_of(script):
    return hashlib.sha1(script.encode()).hexdigest()


def pipeline(client, commands):
    client.send(b''.join(encode(*words) for words in commands))
    return [text(client.read(30 * SLOW)) for _ in commands]


def transaction(client, *commands):
    return pipeline(client, [('MULTI',), *commands, ('EXEC',)])[-1]
