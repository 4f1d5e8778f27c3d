"""A worker for test_queue_operator.py: worker.py NODES TOPIC GROUP FIX. It prints a line for each delivery, until SIGTERM.

A message's header `kind` decides its outcome. Fixable messages fail until the file FIX exists.
"""
import hashlib
import os
import sys

import synaxis

nodes, topic, group, fix = sys.argv[1:]


def handle(message):
    kind = message.headers['kind']
    is_dead = kind == 'hopeless' or (kind == 'fixable' and not os.path.exists(fix))
    outcome = 'dead' if is_dead else 'retry' if kind == 'flaky' and message.deliveries == 1 else 'done'
    os.write(1, f'{message.id} {hashlib.sha1(message.payload).hexdigest()} {outcome} {group} python\n'.encode())
    if is_dead:
        raise synaxis.DeadLetter(kind)
    if outcome == 'retry':
        raise synaxis.Retry(0.3)


with synaxis.connect(nodes) as client:
    client.queue(topic).work(handle, group=group, concurrency=8)
