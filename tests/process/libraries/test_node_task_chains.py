"""Chains of tasks neither break nor double while Node.js workers and leaders are killed."""
import contextlib
import json

from harness import Cluster, retry, wait_for, wait_raised
from libraries.test_node_tasks import project, worker_command
from resp import as_map, text
from support.c_client import addresses, leader_first
from support.programs import Process
from traits import traits

TRAITS = traits(tier='full')

CHAINS, STEPS = 10_000, 3
JOBS = CHAINS * STEPS
BATCH = 1000
APPLICATION = f"""
import {{ setTimeout as sleep }} from 'node:timers/promises';
import {{ Tasks }} from 'synaxis';

export const app = new Tasks({{ retries: 100 }});
const step = app.task('step', async function (chain, number) {{
  if (number + 1 < {STEPS}) this.chain(step, chain, number + 1);
  if (chain % 50 === 0) this.progress(number);
  await sleep(chain % 20);
  return [chain, number];
}});
"""


def ask(cluster, *command):
    with next(node for node in cluster.all if node.alive()).client(timeout=60) as client:
        return retry(client.cmd, *command, timeout=60)


def states(cluster, offsets):
    rows = ask(cluster, 'QUEUE.STATE', 'tasks', 'GROUP', 'tasks', 'ID', *(f'tasks:0:{offset}' for offset in offsets))
    return {text(as_map(row)['state']) for row in rows}


def test_10000_chains_survive_the_loss_of_workers_and_leaders():
    with Cluster(3) as cluster, project({'chains.mjs': APPLICATION}) as folder, contextlib.ExitStack() as stack:
        wait_raised(cluster)
        ask(cluster, 'QUEUE.CREATE', 'tasks', 'PARTITIONS', 1, 'MAXDELIVER', 0, 'VISIBILITY', 3000, 'BACKOFF', 10, 'COLOCATE')
        for first in range(0, CHAINS, BATCH):
            payloads = [json.dumps({'args': [chain, 0]}) for chain in range(first, first + BATCH)]
            ask(cluster, 'QUEUE.PUBLISHBATCH', 'tasks', BATCH, *payloads, 'ID', first, 'HEADER', 'task', 'step')
        command, env = worker_command(f'{folder}/chains.mjs', '--concurrency', '40'), {'SYNAXIS_NODES': addresses(*cluster.all)}
        workers = [stack.enter_context(Process(command, env)) for _ in range(2)]
        for turn, offset in enumerate(range(BATCH, JOBS, 2 * BATCH)):
            wait_for(f'the job {offset}', lambda offset=offset: states(cluster, [offset]) == {'succeeded'}, 120)
            if turn % 3 == 1:
                leader = leader_first(cluster)[0]
                leader.kill()
                leader.start()
                cluster.wait_ready()
            else:
                assert workers[turn % 2].child.poll() is None
                workers[turn % 2].kill()
                workers[turn % 2].start()
        records = []
        for first in range(0, JOBS, BATCH):
            offsets = range(first, first + BATCH)
            wait_for(f'the jobs from {first}', lambda offsets=offsets: states(cluster, offsets) == {'succeeded'}, 120)
            with cluster.all[0].client(timeout=60) as client:
                records += [as_map(retry(client.cmd, 'QUEUE.DESCRIBE', 'tasks', f'tasks:0:{offset}', timeout=60)) for offset in offsets]
        assert states(cluster, [JOBS]) == {'unknown'}, 'a step was enqueued twice'
        assert sorted(json.loads(record['result']) for record in records) == [[chain, number] for chain in range(CHAINS) for number in range(STEPS)]
        assert any(record['deliveries'] > 1 for record in records), 'no fault has interrupted a job'
