"""An unexpanded variable never becomes a secret, and a mistyped secret never reaches a log."""
import contextlib
import os
import pathlib
import subprocess

from harness import BINARY, SLOW, Cluster, expect_error, needs_one_program, wait_for, wait_raised
from resp import RespError
from security.test_exposure import checked
from security.test_user_commands import user
from traits import traits

MISTYPED = (
    'ACL SETUSER bob on hunter2', 'ACL SETUSER bob on >my hunter2', 'ACL SETUSER bob >hunter2 +nothing', 'ACL SETUSER bob <hunter2',
    'ACL SETUSER bob (>hunter2', 'acl setuser bob -hunter2', 'ACL SETUSER bob on >hunter2', 'ACL DELUSER default hunter2',
    'ACL SETUSER bob>hunter2 on', 'ACL SETUSER bob ~*>hunter2', 'ACL SETUSER bob (~*#hunter2 +get)', 'ACL DELUSER bob>hunter2',
    'CONFIG SET requirepass hunter2', 'CONFIG SET hunter2 requirepass', 'CONFIG SET requirepass=hunter2',
    'CONFIG SET requirepass my hunter2 x', 'CLUSTER.ADD redis://:hunter2@127.0.0.1:1', 'AUTH hunter2', 'AUTH hunter2 bob',
    'AUHT hunter2', 'HELLO 3 AUTH hunter2', 'HELLO 3 AUTH hunter2 bob')


def test_an_unexpanded_variable_is_refused():
    needs_one_program('it takes the text for the secret', since=13)
    for name in 'REQUIREPASS', 'METRICS_PASSWORD', 'PEER_SECRET', 'GATEWAY_SECRET':
        code, said = checked({name: '${A_VARIABLE_OF_THE_SHELL}'})
        assert code == 2 and name in said and 'not expanded' in said and 'SHELL' not in said, said
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        assert 'not expanded' in expect_error('ERR', client.cmd, 'ACL', 'SETUSER', 'ann', 'on', '>${PASSWORD}')
        done = user(cluster, 'add', 'ann', '--role', 'app', stdin='$PASSWORD')
        assert done.returncode == 1 and 'not expanded' in done.stderr and client.cmd('ACL', 'USERS') == ['default'], done
        path = pathlib.Path(cluster.base, 'users.acl')
        path.write_text('user ann on >${PASSWORD}\n')
        code, said = checked({'ACL_FILE': str(path)})
        assert code == 2 and 'not expanded' in said, said
        done = subprocess.run([BINARY, 'lock', 'acquire', 'a', '--nodes', f'127.0.0.1:{cluster.nodes[0].resp}'], text=True,
                              env={'SYNAXIS_LOCK_KEY': '${A_VARIABLE_OF_THE_SHELL}'}, capture_output=True, check=False, timeout=30 * SLOW)
        assert done.returncode == 2 and 'not expanded' in done.stderr, done


@traits(tier='extended')
def test_a_mistyped_command_leaves_no_secret_in_any_log():
    needs_one_program('it logs them', since=13)
    with Cluster(1, env={'LOG_LEVEL': 'debug'}) as cluster, cluster.nodes[0].client() as client:
        node = cluster.nodes[0]
        wait_raised(cluster)
        client.cmd('CONFIG', 'SET', 'slowlog-log-slower-than', 0, 'slowlog-max-len', 10000)

        def is_logged(command, before):
            """Only one refusal a second is logged, so the command is repeated until it has its line."""
            with contextlib.suppress(RespError):
                client.cmd(*command.split())
            return not command.upper().startswith(('ACL', 'CONFIG', 'CLUSTER')) or node.log().count('"audit"') > before

        for command in MISTYPED:
            wait_for(command, lambda command=command, before=node.log().count('"audit"'): is_logged(command, before))
        slow = client.cmd('SLOWLOG', 'GET', -1)
        assert 'error=ERR: ACL SETUSER ***' in node.log() and slow
        for log in node.log(), slow, client.cmd('ACL', 'LOG', 100):
            assert 'hunter2' not in str(log), log


def test_a_mistyped_setting_leaves_no_secret_in_the_error():
    needs_one_program('it shows them', since=13)
    with Cluster(1, start=False) as cluster:
        path = pathlib.Path(cluster.base, 'file')
        for line in ('REQUIREPASS: hunter2==', 'REQUIREPASS hunter2', 'hunter2=', 'LOG_LEVEL=info REQUIREPASS=hunter2',
                     'DATA_DIR=/tmp REQUIREPASS=hunter2', 'CLUSTER_NODES=redis://:hunter2@127.0.0.1', 'NODE_HOST: redis://:hunter2@h',
                     'STATE_STORE=redis://:hunter2@127.0.0.1', 'REQUIREPASS_FILE=hunter2', 'REDIS_URL_FILE=redis://:hunter2@h'):
            path.write_text(line + os.linesep)
            code, said = checked({'SYNAXIS_CONFIG': str(path)})
            assert code == 2 and 'hunter2' not in said, (line, said)
        for words in ('server REQUIREPASS=hunter2', 'server redis://:hunter2@127.0.0.1', 'server -requirepass hunter2',
                      'server --requirepass= hunter2', 'server --requirepass:hunter2', 'server --config REQUIREPASS=hunter2',
                      'REQUIREPASS=hunter2 server', 'redis://:hunter2@127.0.0.1'):
            done = subprocess.run([BINARY, *words.split(), '--check-config'], env={}, text=True, capture_output=True,
                                  check=False, timeout=30 * SLOW)
            assert done.returncode == 2 and done.stderr and 'hunter2' not in done.stdout + done.stderr, done
        for word in 'hunter2', '+hunter2', '-hunter2', '%hunter2':
            path.write_text(f'user ann on >my {word}\n')
            code, said = checked({'ACL_FILE': str(path)})
            assert code == 2 and 'word 5' in said and 'hunter2' not in said, said
