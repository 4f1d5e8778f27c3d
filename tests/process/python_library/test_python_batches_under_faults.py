"""Batches run while workers and leaders are killed, and while an operator cancels, purges and redrives."""
import contextlib
import os
import random
import signal
import sys

from harness import Cluster, wait_for, wait_raised
from resp import as_map
from support.python_client_help import PATIENCE, addresses, ask, synaxis
from support.task_workers import Project
from traits import traits

TRAITS = traits(tier='extended')

HOUR = 3600
BROKEN = 50  # A member whose number is a multiple of this becomes a dead letter until the operator has repaired it.
WORKER = '''
import os, sys, threading, time, synaxis
client = synaxis.connect(sys.argv[1])

def member(message):
    number = message.json()
    while number >= int(os.readlink('gate')):  # The test lets the members through in portions, and kills during each.
        time.sleep(0.02)
    if number % int(sys.argv[2]) == 0 and not client.command('SISMEMBER', 'repaired', message.id):
        raise synaxis.DeadLetter('broken')
    message.commit(('HINCRBY', 'effects', number, 1))
    return str(number).encode()

def last(message):
    message.commit(('RPUSH', 'reports', f"{message.json()} {int(message.headers['synaxis-batch-failed'])}"))

threading.Thread(target=client.queue('last').work, args=[last], kwargs={'visibility': 2}).start()
client.queue('members').work(member, concurrency=16, visibility=2)
'''


def check_batches(batches, size, rounds):
    count, choices = batches * size, random.Random(1)
    with Cluster(3) as cluster, synaxis.connect(addresses(*cluster.nodes)) as client, contextlib.ExitStack() as stack:
        wait_raised(cluster)
        project, members = Project(cluster.nodes, sys.executable, {'work.py': WORKER}), client.queue('members')
        command = ('work.py', addresses(*cluster.nodes), str(BROKEN))

        def open_gate(number):
            os.symlink(str(number), project.folder / 'next')
            os.replace(project.folder / 'next', project.folder / 'gate')

        def repair():
            if dead := [letter.id for letter in members.dead_letters()]:
                client.command('SADD', 'repaired', *dead)
                members.redrive(dead)

        def has_reached(number):
            repair()
            return client.command('HLEN', 'effects') + len(cancelled) >= number

        for queue in members, client.queue('last'):
            queue.create(partitions=1, max_deliveries=1000, backoff=0.001)
        ids, cancelled = [], set()
        for batch in range(batches):
            client.queue('last').publish(json=batch, after=(f'batch {batch}', size))
            ids += members.publish_batch(json=[*range(batch * size, (batch + 1) * size)], batch=f'batch {batch}', outcome=HOUR)
        open_gate(0)
        workers, portion = [stack.enter_context(project.started(*command)) for _ in range(2)], count // (rounds + 1)
        for round in range(rounds):
            open_gate((round + 1) * portion)
            wait_for('progress', lambda: has_reached(round * portion + portion // 3), 4 * PATIENCE)
            cancelled |= {id for id in choices.sample(ids[round * portion:(round + 1) * portion], 10) if members.cancel(id)}
            if round % 2 == 0:
                os.killpg(workers.pop(0).pid, signal.SIGKILL)
                workers.append(stack.enter_context(project.started(*command)))
            else:
                name = ask(cluster.nodes[0], 'CACHE.STATE', 'any')['home']
                leader = next((node for node in cluster.nodes if node.name == name), cluster.nodes[0])
                leader.kill()
                client.command('SET', 'elected', 1, idempotent=True)
                leader.start()
                cluster.wait_ready()
        open_gate(count - portion // 4)
        wait_for('the last portion', lambda: has_reached(count - portion + portion // 4), 4 * PATIENCE)
        client.command('QUEUE.PURGE', 'members')
        wait_for('the last steps', lambda: client.command('LLEN', 'reports') >= batches, 4 * PATIENCE)
        wait_for('their end', lambda: client.queue('last').counts().in_flight == 0, PATIENCE)

        with cluster.nodes[0].client(timeout=60) as reader:
            effects, failed = as_map(reader.cmd('HGETALL', 'effects')), [0] * batches
            for number, id in enumerate(ids):
                row = as_map(reader.cmd('QUEUE.DESCRIBE', 'members', id))
                expected = 'succeeded' if str(number) in effects else 'cancelled' if id in cancelled else 'purged'
                assert row['state'] == expected and effects.get(str(number), '1') == '1', (number, row)
                assert row['result'] in (None, str(number)), row  # A worker may have died between its commit and its result.
                failed[number // size] += expected != 'succeeded' or number % BROKEN == 0
            assert sorted(reader.cmd('LRANGE', 'reports', 0, -1)) == sorted(f'{batch} {n}' for batch, n in enumerate(failed))
        print(f'{len(effects)} succeeded, {len(cancelled)} were cancelled, and {count - len(effects) - len(cancelled)} purged')


def test_batches_survive_kills_and_an_operator():
    check_batches(4, 100, 2)


@traits(tier='full')
def test_10000_jobs_in_20_batches_survive_kills_and_an_operator():
    check_batches(20, 500, 12)
