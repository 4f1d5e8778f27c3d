"""`synaxis queue show`, and the commands that default to a topic's only consumer group."""
import json
import re

from command_line.test_cli_data import output
from harness import Cluster, retry, wait_raised
from test_cli import synaxis


def test_a_job_is_shown_and_repaired_without_naming_its_consumer_group() -> None:
    with Cluster(1) as cluster:
        wait_raised(cluster)
        client, topic = cluster.nodes[0].client(3), 'shop:mail'
        retry(client.cmd, 'QUEUE.CREATE', topic, 'PARTITIONS', 1)
        assert 'the topic has none' in synaxis(cluster, 'queue', 'dlq', topic).stderr

        def job(command: str, *options: object) -> str:
            outcome = ('OUTCOME', 60000, 'GROUP', 'tasks') if command == 'QUEUE.ACK' else ()
            id = retry(client.cmd, 'QUEUE.PUBLISH', topic, '{"args":["ann"]}', 'HEADER', 'task', 'greet', *outcome)
            [message] = retry(client.cmd, 'QUEUE.CONSUME', topic, 'GROUP', 'tasks', 'CONSUMER', 'c', 'SHARED', 'BLOCK', 10000)
            retry(client.cmd, command, topic, 'GROUP', 'tasks', message['receipt'], *options)
            return id

        def show(id: str, *lines: str) -> None:
            text = output(cluster, 'queue', 'show', id)
            for line in 'task +greet', r'arguments +\{"args":\["ann"\]\}', r'published +20\d\d-.*Z', *lines:
                assert re.search(f'^{line}$', text, re.MULTILINE), (line, text)
            assert 'consumer' not in text

        show(job('QUEUE.ACK', 'RESULT', 'hello'), 'state +succeeded', 'result +hello')
        waiting = job('QUEUE.NACK', 'SILENT', 'DELAY', 60000, 'REASON', 'no worker has greet')
        show(waiting, 'state +delayed', 'reason +no worker has greet')
        dead = job('QUEUE.NACK', 'FATAL', 'REASON', 'Error: \x1b[2J\n    at greet')
        show(dead, 'state +dead', r'reason +Error: \\x1b\[2J\n    at greet')
        assert synaxis(cluster, 'queue', 'show', 'mail').returncode == 2
        for command in ('dlq', topic), ('scan', topic, 'dead'), ('state', topic, dead):
            assert [row['id'] for row in json.loads(output(cluster, 'queue', *command, '--json'))] == [dead]
        assert output(cluster, 'queue', 'redrive', topic) == '1\n'
        commands = [('lag',), ('pause',), ('resume',), ('limit', '--concurrency', 2), ('discard', '--yes'), ('dlq',), ('scan', 'dead')]
        for name, *words in commands:
            output(cluster, 'queue', name, topic, *words)
        output(cluster, 'queue', 'seek', topic, 'BEGIN', '--group', 'audit')
        for name, *words in *commands, ('redrive',), ('seek', 'END', '--yes'), ('forget', '--yes'):
            done = synaxis(cluster, 'queue', name, topic, *words)
            assert done.returncode == 2 and 'audit' in done.stderr and 'tasks' in done.stderr, done
        show(dead)
