"""Without any quota, database 3 exhausts each resource in turn. BullMQ in database 1, and two contenders for a lock in
database 2, keep working and see no error."""
import contextlib
import itertools
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from harness import CALM, Cluster, Node, retry, wait_for, wait_raised
from resp import Client, RespError, as_map
from support.database_usage import is_full
from support.disks import give_small_disks, send_all, status
from support.programs import Process, javascript
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

Command = tuple[str | int, ...]
SETTINGS = {**CALM, 'REQUEST_TIMEOUT': '60s', 'CACHE_MEMORY': '8mb', 'QUEUE_MEMORY': '4mb', 'LOCK_MEMORY': '2mb'}
# Each of these returns the command with a given number among those that fill a resource.
GROWTH: dict[str, Callable[[int], Command]] = {
    'keys': lambda number: ('SET', f'key{number}', 'x' * 8000),
    'queues': lambda number: ('QUEUE.CREATE', f'topic{number}', 'PARTITIONS', 16),
    'locks': lambda number: ('LOCK.ACQUIRE', f'lock{number}', 'EXCLUSIVE', 'TTL', 3600000, 'META', 'x' * 250),
    'disk': lambda number: ('QUEUE.PUBLISH', 'unread', 'x' * 32000),
}


def contend(node: Node, tokens: list[int], stop: threading.Event) -> None:
    """Waits for the lock, writes and publishes under it, renews it and releases it. No command is retried."""
    with node.client(timeout=60) as client:
        client.cmd('SELECT', 2)
        while not stop.wait(0.02):
            token = as_map(client.cmd('LOCK.ACQUIRE', 'report', 'EXCLUSIVE', 'OWNER', node.name, 'TTL', 600000, 'WAIT', 600000))['token']
            try:
                client.cmd('SET', f'report{len(tokens) % 100}', 'done')
                client.cmd('QUEUE.PUBLISH', 'reports', token, 'DELAY', 1)
                client.cmd('LOCK.RENEW', 'report', token)
                tokens.append(int(token))
            finally:
                assert client.cmd('LOCK.RELEASE', 'report', token) == 1


@contextlib.contextmanager
def neighbours(cluster: Cluster) -> Iterator[Callable[[], list[int]]]:
    """Yields a function that counts the jobs and the grants so far, and fails if an application has seen an error."""
    tokens: list[int] = []
    stop = threading.Event()
    env = {'REDIS_URL': f'redis://127.0.0.1:{cluster.nodes[1].resp}'}
    with Process(javascript('bullmq_neighbour.mjs'), env) as bullmq, ThreadPoolExecutor() as pool:
        holders = [pool.submit(contend, node, tokens, stop) for node in cluster.nodes[1:3]]

        def progress() -> list[int]:
            assert bullmq.child.poll() is None, 'BullMQ has seen an error'
            errors = [holder.exception() for holder in holders if holder.done()]
            assert not errors, errors
            return [len(bullmq.jobs('ran')), len(tokens)]
        try:
            wait_for('the applications to start', lambda: all(progress()), 60)
            yield progress
            progress()
        finally:
            stop.set()
    assert tokens == sorted(set(tokens))


def wait_for_progress(progress: Callable[[], list[int]], condition: Callable[[], bool] = lambda: True) -> None:
    began = progress()
    wait_for('the others to work', lambda: condition() and all(now >= then + 6 for now, then in zip(progress(), began)), 60)


def exhaust(node: Node, greedy: Client, resource: str, progress: Callable[[], list[int]]) -> list[tuple[Command, object]]:
    """Fills a resource, and keeps trying while the others work. Returns the accepted commands with their replies."""
    commands = map(GROWTH[resource], itertools.count())
    accepted: list[tuple[Command, object]] = []

    def is_refused() -> bool:
        batch = list(itertools.islice(commands, 50))
        before = len(accepted)
        for command, reply in zip(batch, send_all(greedy, batch)):
            if isinstance(reply, RespError):
                assert reply.text.startswith('FULL' if resource == 'disk' else 'OOM'), reply
                assert 'database 3' in reply.text and resource in reply.text, reply
            else:
                accepted.append((command, reply))
        return len(accepted) == before

    while not is_refused():
        assert len(accepted) < 50000, f'nothing limits {resource}'
    wait_for(f'INFO to name {resource}', lambda: is_refused() and is_full(greedy, 3, resource), 60)
    wait_for_progress(progress, is_refused)
    verdict = wait_for('status to name it', lambda: is_refused() and f'database 3 is full ({resource}' in (text := status(node)) and text)
    assert not verdict.startswith('OK') and verdict.count(' is full') == 1, verdict
    return accepted


def drain(greedy: Client, resource: str, accepted: list[tuple[Command, object]]) -> None:
    deletions: list[Command]
    if resource == 'locks':
        deletions = [('LOCK.RELEASE', command[1], as_map(reply)['token']) for command, reply in accepted]
    else:
        deletions = list({('DEL' if resource == 'keys' else 'QUEUE.DELETE', command[1]) for command, _ in accepted})
    assert not [reply for reply in send_all(greedy, deletions) if isinstance(reply, RespError)]
    wait_for(f'room for {resource}', lambda: not is_full(greedy, 3, resource), 60)
    retry(greedy.cmd, *GROWTH[resource](0), words=('OOM', 'FULL'))


def exhaust_in_turn(*resources: str) -> None:
    with contextlib.ExitStack() as stack, Cluster(3, SETTINGS, start=False) as cluster:
        if 'disk' in resources:
            give_small_disks(stack, cluster)
        cluster.start()
        wait_raised(cluster)
        cluster.settle_leaders()
        with neighbours(cluster) as progress, cluster.nodes[0].client(timeout=60) as greedy:
            greedy.cmd('SELECT', 3)
            for resource in resources:
                drain(greedy, resource, exhaust(cluster.nodes[0], greedy, resource, progress))
            wait_for_progress(progress)


def test_the_others_work_while_one_database_exhausts_memory() -> None:
    """This part needs no permission to mount file systems."""
    exhaust_in_turn('keys', 'queues', 'locks')


@traits(tier='full')
def test_the_others_work_while_one_database_exhausts_every_resource() -> None:
    exhaust_in_turn(*GROWTH)
