"""Runs the recipes for locks and queues as scripts, with backlogs, failures, signals and rivals (tests/recipes.md)."""
import fcntl
import os
import re
import select
import signal
from pathlib import Path

from harness import ROOT, wait_for
from support.recipes import finish, help_example, manual, shell
from test_drivers import need
from traits import traits


def publish(sh, count, width=1):
    """Publishes numbered lines to the topic `orders`, and returns them sorted."""
    lines = sorted(str(number).zfill(width) for number in range(count))
    (sh.home / 'orders.txt').write_text(''.join(f'{line}\n' for line in lines))
    sh.run('synaxis queue publish orders -f orders.txt')
    return lines


def stalled_consumer(sh, options=''):
    """Starts a consumer whose output is a small pipe, and returns it with the pipe once it has begun to write."""
    os.mkfifo(sh.home / 'pipe')
    consumer = sh.start(f'exec 3>pipe; read; exec synaxis queue consume orders --group archive {options} >&3')
    pipe = sh.running.enter_context(open(sh.home / 'pipe', encoding='ascii'))
    fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, 4096)
    consumer.child.stdin.close()
    wait_for('the first output', lambda: select.select([pipe], [], [], 0)[0])
    return consumer, pipe


def test_the_list_of_recipes_names_existing_tests():
    for module, test in re.findall(r'`(\w+)\.(test_\w+)`', Path(ROOT, 'tests/recipes.md').read_text('utf-8')):
        [path] = Path(ROOT, 'tests/process').glob(f'**/{module}.py')
        assert f'def {test}(' in path.read_text('utf-8'), (module, test)


@traits(tier='extended')
def test_output_that_cannot_be_written_settles_nothing():
    with shell() as sh:
        sh.send('QUEUE.CREATE', 'orders', 'PARTITIONS', 1, 'BACKOFF', 1, 'MAXDELIVER', 100)
        # With its newline, the second payload leaves nothing in the output buffer for a flush to fail on.
        for payload in ('SET executed 1', 'x' * 4096, 'x' * 8192):
            sh.send('QUEUE.PUBLISH', 'orders', payload)
            sh.send('SET', 'key', payload)
            for output in ('>/dev/full', '>&-', '<&- >&- 2>&-'):
                for command in ('queue consume orders --group archive --count 1', 'queue tail orders', 'cache get key'):
                    sh.run(f'synaxis {command} {output}', succeeds=False)
                assert sh.stored('orders') == 1 and sh.send('EXISTS', 'executed') == 0
            sh.send('QUEUE.PURGE', 'orders')


def test_consume_outlasts_a_stalled_reader():
    with shell() as sh:
        sh.send('QUEUE.CREATE', 'orders', 'PARTITIONS', 1, 'BACKOFF', 1)
        [line] = publish(sh, 1, 200_000)
        consumer, pipe = stalled_consumer(sh, '--visibility 100ms --count 1')
        wait_for('the delivery to time out', lambda: sh.send('QUEUE.LAG', 'orders', 'GROUP', 'archive')['in_flight'] == 0)
        assert pipe.read().split() == [line]
        finish(consumer)
        assert sh.stored('orders') == 0  # Nobody else had received the message, so the late acknowledgement counts.


def test_an_interrupted_consume_acknowledges_only_whole_lines():
    with shell() as sh:
        sh.send('QUEUE.CREATE', 'orders', 'PARTITIONS', 1)
        lines = publish(sh, 100, 1000)
        consumer, pipe = stalled_consumer(sh)
        wait_for('the write to block', lambda: Path(f'/proc/{consumer.child.pid}/stat').read_text().split()[2] == 'S')
        consumer.child.terminate()
        wait_for('the signal to arrive', lambda: re.search(r'ShdPnd:\s+0+\n', Path(f'/proc/{consumer.child.pid}/status').read_text()))
        printed = pipe.read().split()
        assert set(lines) <= {*printed, *sh.run('synaxis queue tail orders --count 100').split()}


def test_consume_prints_the_fields_of_a_stream_entry():
    with shell() as sh:
        sh.send('QUEUE.CREATE', 'orders', 'PARTITIONS', 1)
        sh.send('XADD', 'orders', '*', 'to', 'ann')
        sh.run(help_example('queue consume', '>>orders.log') + ' --count 1')
        assert sh.lines('orders.log') == ['["to","ann"]']


@traits(tier='extended')
def test_two_consumers_append_a_backlog_to_one_file():
    with shell() as sh:
        sh.send('QUEUE.CREATE', 'orders')
        for _ in range(2):
            sh.start(help_example('queue consume', '>>orders.log'))
        wait_for('both consumers', lambda: [group['members'] for group in sh.send('QUEUE.GROUPS', 'orders')] == [2])
        lines = publish(sh, 10_000, 1000)
        wait_for('the backlog to be consumed', lambda: sh.stored('orders') == 0, 90)
        assert set(sh.lines('orders.log')) == set(lines)


def test_draining_a_topic_takes_the_share_of_a_killed_run():
    with shell() as sh:
        drain = help_example('queue consume', '--block 0')
        sh.send('QUEUE.CREATE', 'orders')
        sh.send('QUEUE.CONSUME', 'orders', 'GROUP', 'billing', 'CONSUMER', 'killed', *(['SHARED'] if '--shared' in drain else []))
        publish(sh, 50)
        sh.run(drain)
        assert sh.stored('orders') == 0


def test_tail_skips_cancelled_messages():
    with shell() as sh:
        sh.send('QUEUE.CREATE', 'orders', 'PARTITIONS', 1)
        lines = publish(sh, 1500, 4)
        cancelled = {5, 390, 397, *range(400, 1500)}
        sh.run('echo ' + ' '.join(f'orders:0:{offset}' for offset in cancelled) + ' | xargs -n 200 synaxis queue cancel orders')
        kept = [line for line in lines if int(line) not in cancelled]
        assert sh.run(help_example('queue tail')).split() == kept[-10:]
        for count in (1, 300, 397, 2000):
            assert sh.run(f'synaxis queue tail orders --count {count}').split() == kept[-count:]


@traits(tier='extended')
def test_tail_follows_a_recreated_topic():
    with shell() as sh:
        sh.send('QUEUE.CREATE', 'orders', 'PARTITIONS', 1)
        expected = set(publish(sh, 5))
        tail = sh.start('exec synaxis queue tail orders -f --interval 50ms')
        # The new topic is shorter, equally long, longer, and then has more partitions.
        for width, (partitions, count) in enumerate([(1, 2), (1, 2), (1, 20), (3, 30)], 2):
            wait_for('the messages', lambda: expected <= set(tail.text().split()))
            tail.child.send_signal(signal.SIGSTOP)
            sh.run(help_example('queue delete', '--yes'))
            sh.send('QUEUE.CREATE', 'orders', 'PARTITIONS', partitions)
            expected.update(publish(sh, count, width))
            tail.child.send_signal(signal.SIGCONT)
        wait_for('the messages', lambda: expected <= set(tail.text().split()))
        sh.run(help_example('queue delete', '--yes'))
        sh.run(help_example('queue tail'), succeeds=False)
        wait_for('two polls of the missing topic', lambda before=missing_topics(sh): missing_topics(sh) >= before + 2)
        sh.send('QUEUE.PUBLISH', 'orders', 'last')
        wait_for('the last message', lambda: 'last' in tail.text())


def missing_topics(sh):
    return int(re.search(r'errorstat_NOTOPIC:count=(\d+)', sh.send('INFO', 'errorstats'))[1])


def test_shell_locks_exclude_a_second_run_and_report_a_loss():
    need('redis-cli')
    need('curl')
    with shell() as sh:
        for name, recipe in (('backup', manual('docs/locks.md', 'LOCK.ACQUIRE backup')), ('report', manual('docs/http.md', '/lock/acquire'))):
            sh.run(recipe)
            acquire, rest = recipe.replace('WAIT 5000', 'WAIT 1').split('\n', 1)
            first = sh.start(f'{acquire}\necho working && read &&\n{rest}')
            wait_for('the first run', lambda first=first: 'working' in first.text())
            assert 'working' not in sh.run(f'{acquire}\necho working &&\n{rest}', succeeds=False)
            sh.run(help_example('lock force').replace('orders', name))
            os.write(first.child.stdin.fileno(), b'\n')
            finish(first, succeeds=False)


def test_lock_commands_report_a_rival_and_a_loss():
    with shell() as sh:
        acquire = help_example('lock acquire', '--wait').replace('10s', '1ms')
        token = re.search(r'token +(\d+)', sh.run(acquire))[1]
        uses = [re.sub(r'4711|\$SYNAXIS_TOKEN', token, help_example(f'lock {verb}')) for verb in ('check', 'renew', 'release')]
        elect = help_example('cache set', '--nx')
        sh.run(acquire, succeeds=False)
        sh.run(' && '.join([*uses, acquire, elect]))
        for use in (*uses, elect):
            sh.run(use, succeeds=False)


@traits(tier='extended')
def test_shell_consumers_settle_one_message_and_only_after_the_work():
    need('redis-cli')
    need('curl')
    with shell() as sh:
        for topic, recipe, work in (('letters', manual('docs/queues.md', 'QUEUE.ACK letters'), 'grep ^payload'),
                                    ('cards', manual('docs/http.md', '/ack'), 'echo "$reply"')):
            sh.send('QUEUE.PUBLISHBATCH', topic, 20, *['Your\nreceipt is attached'] * 20, 'KEY', 'ann')
            for run in [sh.start(recipe) for _ in range(2)]:
                finish(run)
            assert sh.stored(topic) == 20 and sh.send('QUEUE.LAG', topic, 'GROUP', 'senders')['in_flight'] == 0
            sh.run(recipe.replace(work, 'false', 1), succeeds=False)
            assert sh.stored(topic) == 21
            sh.run(recipe.replace(work, f'synaxis queue purge {topic} --yes', 1), succeeds=False)


@traits(tier='extended')
def test_deletions_take_only_what_they_report():
    with shell() as sh:
        def twice(script):
            return sum(int(finish(run)) for run in [sh.start(script) for _ in range(2)])

        sh.send('QUEUE.CREATE', 'orders', 'PARTITIONS', 1)
        publish(sh, 300)
        assert twice(help_example('queue cancel')) == 1
        for message in sh.send('QUEUE.CONSUME', 'orders', 'GROUP', 'billing', 'CONSUMER', 'c', 'COUNT', 250, 'BLOCK', 5000):
            sh.send('QUEUE.NACK', 'orders', 'GROUP', 'billing', message['receipt'], 'FATAL')
        for unconfirmed in ('queue discard', 'queue purge', 'queue delete', 'queue forget'):
            sh.run(help_example(unconfirmed), succeeds=False)
        redriven = twice(help_example('queue redrive', '--count 100'))
        assert 100 <= redriven <= 200 and twice(help_example('queue discard') + ' --yes') == 250 - redriven
        sh.run(help_example('queue seek'))
        sh.send('QUEUE.LEAVE', 'orders', 'GROUP', 'billing', 'CONSUMER', 'c')
        sh.run(help_example('queue forget') + ' --yes')
        assert twice(help_example('queue purge', '--yes')) == 49 + redriven


def test_an_interrupted_publish_is_completed_by_reruns():
    with shell() as sh:
        recipe = help_example('queue publish', '--id-prefix')
        sh.send('QUEUE.CREATE', 'orders')
        first = sh.start(f'mkfifo orders.txt; (seq 1000; read) <&0 >orders.txt & exec {recipe}')
        wait_for('half of the lines', lambda: sh.stored('orders') == 1000)
        first.child.terminate()
        finish(first, succeeds=False)
        sh.run('rm orders.txt; seq 2000 >orders.txt')
        for run in [sh.start(recipe) for _ in range(2)]:
            finish(run)
        assert sh.stored('orders') == 2000
