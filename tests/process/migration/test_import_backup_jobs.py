"""The recipes of docs/undo.md lose no job from before or after a flush, while a producer and a worker keep running."""
import contextlib
import json
from collections.abc import Iterator

from harness import needs_raft, wait_for
from support.archiver import Archiver
from support.backups import tool
from support.gateways import behind_gateways
from support.programs import Process, celery_worker, javascript, python
from support.recipes import finish, manual
from traits import traits

TRAITS = traits(tier='full')

OLD_JOBS = set(range(100000, 100010))


def recipe(fragment: str, address: str) -> str:
    return manual('docs/undo.md', fragment).replace('localhost:7379', address)


def run(command: list[str], env: dict[str, str]) -> set[int]:
    """Runs a program to its end, and returns the jobs that it ran."""
    with Process(command, env) as process:
        finish(process)
        return process.jobs('ran')


@contextlib.contextmanager
def undone_flush(prepare: list[str], produce: list[str], work: list[str]) -> Iterator[str]:
    """Yields the address of a gateway whose database 9 has the old jobs. Then checks that all newer ones have run."""
    needs_raft('PBFT has no archive')
    with behind_gateways(members=1) as (cluster, gateway), Archiver(cluster) as archive, gateway.client() as client:
        address = f'127.0.0.1:{gateway.resp}'
        env = {'REDIS_URL': f'redis://{address}/2'}
        run(prepare, env)
        archive.catch_up()
        client.cmd('SELECT', 2)
        client.cmd('FLUSHDB')
        with Process(produce, env) as producer, Process(work, env) as worker:
            archive.catch_up()
            wait_for('new jobs', lambda: len(worker.jobs('ran')) > len(OLD_JOBS), 60)
            until = json.loads(tool('inspect', archive.path, '--json'))['deletions'][0]['restore_until']
            local = {'/var/backups/synaxis/archive': archive.path, '2026-11-23T14:05:30.627Z': until}
            tool(*(local.get(word, word) for word in recipe('--source-db 2', address).split()[1:]), '--nodes', address)
            yield address
            producer.child.stdin.close()
            finish(producer)
            wait_for('all new jobs to run', lambda: producer.jobs('added') == worker.jobs('ran'), 60)


def test_bullmq() -> None:
    with undone_flush(javascript('bullmq_flush.mjs'), *(javascript('bullmq_gateway.mjs', role) for role in ('produce', 'work'))) as address:
        script = 'const processor = async (job) => console.log(`ran ${job.data.number}`);\n' + recipe('new Worker', address)
        assert run(javascript('--input-type=module', '-e', script), {}) == OLD_JOBS


def test_celery() -> None:
    with undone_flush(python('celery', 'celery_flush.py'), python('celery', 'celery_gateway.py'), celery_worker('celery_gateway')) as address:
        def unfinished() -> set[str]:
            return {'celery', 'unacked'} & set(tool(*recipe('cache keys', address).split()[1:], '--nodes', address).split())

        assert len(unfinished()) == 2
        run(python('celery', '-c', recipe('restore_by_tag', address)), {})
        command = recipe('--broker', address).replace('tasks', 'celery_gateway').replace('$SYNAXIS_PASSWORD', '').split()
        with Process(python('celery', '-m', *command, '--concurrency', '1'), {'REDIS_URL': f'redis://{address}/2'}) as worker:
            wait_for('the old jobs to run', lambda: worker.jobs('ran') == OLD_JOBS and not unfinished(), 60)
