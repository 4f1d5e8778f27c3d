"""One database fills LOCK_MEMORY, its lock quota or the table of message IDs, and the others are not affected."""
import itertools
import subprocess

from harness import BINARY, CALM, Cluster, acquire, expect_error, retry, wait_for, wait_raised
from resp import RespError
from support.disks import send_all
from traits import traits

TRAITS = traits(pbft=True)


def lock_until_refused(client, session):
    """Takes locks with a large META for the session, and returns the first OOM."""
    numbers = itertools.count()

    def refusals():
        replies = send_all(client, [('LOCK.ACQUIRE', next(numbers), 'EXCLUSIVE', 'SESSION', session, 'META', 'm' * 4000)
                                    for _ in range(20)])
        return [reply.text for reply in replies if isinstance(reply, RespError) and reply.word == 'OOM']

    return wait_for('the refusal', refusals, 60)[0]


def test_only_the_database_that_fills_the_memory_or_its_quota_is_refused():
    with Cluster(1, {**CALM, 'LOCK_MEMORY': '1mb'}) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        with node.client(timeout=60) as greedy, node.client(timeout=60) as quiet:
            greedy.cmd('SELECT', 3)
            held = acquire(greedy, 'held', 'TTL', 600000)
            session = retry(greedy.cmd, 'SESSION.CREATE', 'TTL', 600000)
            assert lock_until_refused(greedy, session).endswith('(database 3, locks)')
            acquire(quiet, 'mine')
            assert greedy.cmd('LOCK.RENEW', 'held', held['token']) == 1
            expect_error('OOM', greedy.cmd, 'LOCK.ACQUIRE', 'held', 'SHARED', 'WAIT', 60000)
            assert 'OOM' in expect_error('OOM ERR', greedy.cmd, 'EVAL', "return redis.call('LOCK.ACQUIRE', KEYS[1], 'SHARED')", 1, 'new')
            run = subprocess.run([BINARY, 'lock', 'run', '--nodes', f'127.0.0.1:{node.resp}', '--db', '3', 'new', '--', 'echo', 'ran'],
                                 capture_output=True, text=True, timeout=60, check=False)
            assert run.returncode == 1 and run.stdout == '' and 'LOCK_MEMORY' in run.stderr, run
            greedy.cmd('SESSION.END', session)
            retry(acquire, greedy, 'new', words=('OOM',))

            quiet.cmd('CONFIG', 'SET', 'lock-memory-db3', '1b')
            brief = ('LOCK.ACQUIRE', 'brief', 'SHARED', 'TTL', 10)
            wait_for('the quota', lambda: '(database 3, locks)' in str(send_all(greedy, [brief])[0]))
            acquire(quiet, 'another')


@traits(tier='extended')
def test_no_database_loses_message_ids_beside_a_busy_publisher():
    with Cluster(1, {**CALM, 'GROUPS': '1'}) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        with node.client(timeout=60) as busy, node.client(timeout=60) as quiet:
            quiet.cmd('SELECT', 2)
            first = retry(quiet.cmd, 'QUEUE.PUBLISH', 'payments', 'p', 'ID', 'once')
            own = retry(busy.cmd, 'QUEUE.PUBLISH', 'clicks', 'x', 'ID', 'once')
            for number in range(103):
                retry(busy.cmd, 'QUEUE.PUBLISHBATCH', 'clicks', 1000, *['x'] * 1000, 'ID', number)
            assert retry(quiet.cmd, 'QUEUE.PUBLISH', 'payments', 'p', 'ID', 'once') == first
            assert retry(busy.cmd, 'QUEUE.PUBLISH', 'clicks', 'x', 'ID', 'once') == own
