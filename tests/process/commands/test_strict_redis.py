"""Redis' commands fail in the ways that Redis' drivers expect."""
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

from harness import BINARY, RETRY_WORDS, ROOT, SLOW, Cluster, expect_error, retry, wait_for, wait_raised
from resp import encode
from support.programs import leader_of_database_0, need_php
from traits import traits

TRAITS = traits(tier='full')

IMPATIENT = {'REQUEST_TIMEOUT': '1000'}


def last_reply(node, *commands):
    with node.client(timeout=60) as client:
        client.send(b''.join(encode(*command.split()) for command in commands))
        replies = [client.read() for _ in commands]
    # A node whose access rules have lapsed refuses a command when it is queued.
    return replies[-2] if str(replies[-1]).startswith('EXECABORT') else replies[-1]


def wait_refused(node, word, *commands):
    wait_for(f'{word} for {commands[-1][:40]}', lambda: str(last_reply(node, *commands)).startswith(word), 60)


@traits(tier='default')
def test_cluster_info_is_an_error():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        assert expect_error('ERR', client.cmd, 'CLUSTER', 'INFO') == 'ERR This instance has cluster support disabled'


@traits(tier='default')
def test_a_failed_exec_is_an_error_for_each_command_only_for_phpredis():
    with Cluster(1, env={'KEYSPACE': 'sharded', 'GROUPS': '4'}) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        commands = [b'MULTI\r\n', *(b'SET %d v\r\n' % i for i in range(20)), b'EXEC\r\n']
        client.cmd('HELLO')  # phpredis sends this for serverVersion().
        for command in commands:
            client.send(command)
            reply = client.read()
        assert [result.word for result in reply] == ['CROSSGROUP'] * 20
        client.send(b''.join(commands))
        assert [client.read() for _ in commands][-1].word == 'CROSSGROUP'
        client.cmd('HELLO', 2)  # The libraries of Synaxis 0.10.0 send this, and write EXEC in capitals.
        for command in commands:
            client.send(command)
            reply = client.read()
        assert reply.word == 'CROSSGROUP'


@traits(tier='extended')
def test_only_redis_commands_answer_noreplicas():
    with Cluster(3, env=IMPATIENT) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        for other in cluster.all[1:]:
            other.kill()
        strict = ('SET k v', 'GET k', 'EVAL return 0', 'BLPOP l 0.1', 'XADD s * a 1', 'XREAD BLOCK 100 STREAMS s $', 'PUBLISH c m', 'SUBSCRIBE c',
                  'FLUSHALL', 'WATCH k', 'SET k ' + 'v' * 3_000_000, 'SET a 1; INCR b', 'MULTI; SET a 1; EXEC', 'multi; eval return 0; exec')
        own = ('LOCK.ACQUIRE l EXCLUSIVE', 'QUEUE.PUBLISH t m', 'SENTINEL CKQUORUM mymaster')
        with ThreadPoolExecutor(len(strict + own)) as pool:
            list(pool.map(lambda case: wait_refused(node, 'NOQUORUM' if case in own else 'NOREPLICAS', *case.split(';')), strict + own))
        assert 'NOREPLICAS' not in str(node.request('GET', '/cache/k'))
        with Cluster(1) as healthy:  # The command line moves on to the next address.
            addresses = f'127.0.0.1:{node.resp},127.0.0.1:{healthy.nodes[0].resp}'
            subprocess.run([BINARY, 'cache', 'set', 'k', 'v', '--nodes', addresses, '--timeout', '60s'], check=True, capture_output=True)
            assert retry(healthy.nodes[0].client().cmd, 'GET', 'k') == 'v'


def laravel_errors(node, break_cluster):
    """Returns the first word of the exception for each kind of write that is sent just after break_cluster()."""
    env = {**os.environ, 'REDIS_URL': f'redis://127.0.0.1:{node.resp}'}
    programs = {kind: subprocess.Popen(['php', f'{ROOT}/tests/programs/job_queues/laravel_refused.php', kind], env=env, text=True,
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE)
                for kind in ('push', 'later', 'bulk', 'pipeline', 'transaction')}
    for program in programs.values():
        assert program.stdout.readline() == 'connected\n'
    break_cluster()
    for program in programs.values():
        print(file=program.stdin, flush=True)
    return {kind: program.communicate(timeout=90 * SLOW)[0] for kind, program in programs.items()}


def test_laravel_raises_for_uncertain_and_refused_writes():
    need_php('Illuminate/Queue', 'php-illuminate-queue')
    with Cluster(3, env=IMPATIENT) as cluster:
        wait_raised(cluster)
        node = leader_of_database_0(cluster)
        others = [other for other in cluster.all if other is not node]

        def freeze():
            retry(node.client().cmd, 'SET', 'k', 'v', words=(*RETRY_WORDS, 'UNCERTAIN'))
            for other in others:
                other.freeze()

        def kill():
            for other in others:
                other.kill()
            wait_refused(node, 'NOREPLICAS', 'SET k v')

        for fault in (freeze, kill):
            errors = laravel_errors(node, fault)
            assert set(errors.values()) <= {'UNCERTAIN', 'NOREPLICAS', 'LOADING'}, errors
