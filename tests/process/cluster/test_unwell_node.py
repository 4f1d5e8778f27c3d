"""Real applications use two healthy nodes while the third is unwell, as leader and as follower.

Nothing may be lost or held twice, work must go on, and `status` must name the node. Each test prints the longest pause of
each application, which depends on the machine and decides nothing. To see them, run
`python3 -m cluster.test_unwell_node` in tests/process, optionally with a pattern for the names of the tests.
"""
import contextlib
import itertools
import multiprocessing
import os
import re
import signal
import sys
import threading
import time

from faults import Faults
from harness import SANITIZER, SLOW, needs_raft, wait_for, wait_raised
from proxy import ProxiedCluster
from queue_help import spread
from support.disks import fill, give_small_disks, leave_free, status, wait_for_redundancy
from support.programs import Process, javascript, leader_of_database_0
from support.python_client_help import LONG, PATIENCE, addresses, in_background, synaxis, working
from traits import traits

TRAITS = traits(tier='full')

PACE = 0.03  # the seconds between two steps of an application
STEPS = 130  # At this pace they outlast the 3 s after which a leadership could return to the unwell node.


@contextlib.contextmanager
def repeating(step, pause=PACE):
    """Calls step() on another thread during the block, and passes its exception on."""
    stop = threading.Event()

    def repeat():
        while not stop.wait(pause):
            step()
    thread = in_background(repeat)
    try:
        yield
    finally:
        stop.set()
        thread.result(PATIENCE)


class Applications:
    """BullMQ, and the Python library's locks and workers, on each of the given nodes.

    No lock or delivery times out during a test, so every job and message must be handled exactly once."""

    def __init__(self, stack, nodes):
        self.tokens, self.published, self.handled = [], [], []
        self.critical_section = threading.Lock()
        self.seen, self.pauses = {}, {}
        clients = [stack.enter_context(synaxis.connect(addresses(node), timeout=min(PATIENCE, 100))) for node in nodes]
        clients[0].command('QUEUE.CREATE', 'mail', *spread(stack.enter_context(nodes[0].client()).cmd))
        clients[0].command('QUEUE.CONSUME', 'mail', 'GROUP', 'workers', 'CONSUMER', 'first', 'SHARED')
        clients[0].command('QUEUE.LEAVE', 'mail', 'GROUP', 'workers', 'CONSUMER', 'first')

        def bullmq(role, node):
            env = {'REDIS_PORT': str(node.resp), 'LOCK_MS': str(LONG * 1000)}
            return stack.enter_context(Process(javascript('bullmq_failover.mjs', role), env))
        self.workers = [bullmq('work', node) for node in nodes]
        self.producer = bullmq('produce', nodes[0])
        for client in clients:
            stack.enter_context(working(client.queue('mail'), lambda message: self.handled.append(message.id)))
        self.sources = stack.enter_context(contextlib.ExitStack())
        self.sources.enter_context(repeating(lambda: self.published.append(clients[1].queue('mail').publish('text', delay=0.05))))
        for client in clients:
            self.sources.enter_context(repeating(lambda client=client: self.hold_lock(client), pause=0))

    def hold_lock(self, client):
        with client.lock('report', ttl=LONG, wait=PATIENCE) as lock:
            assert self.critical_section.acquire(blocking=False), 'the lock has two holders'
            self.tokens.append(lock.token)
            client.command('LOCK.RENEW', 'report', lock.token, 'TTL', LONG * 1000)
            time.sleep(PACE)
            self.critical_section.release()

    def jobs_run(self):
        return [int(number) for worker in self.workers for number in re.findall(r'\bran (\d+)\n', worker.text())]

    def counts(self):
        return {'BullMQ': len(self.jobs_run()), 'locks': len(self.tokens), 'workers': len(self.handled)}

    def measure_pauses(self):
        now = time.monotonic()
        for name, count in self.counts().items():
            last_count, since = self.seen.setdefault(name, (count, now))
            self.pauses[name] = max(self.pauses.get(name, 0), now - since)
            if count != last_count:
                self.seen[name] = count, now

    def wait_for_steps(self, steps):
        for name, before in self.counts().items():
            wait_for(f'{name} to go on', lambda name=name, before=before: self.counts()[name] >= before + steps, 60)

    def finish(self):
        self.sources.close()
        self.producer.child.stdin.close()
        assert self.producer.child.wait(PATIENCE) == 0
        wait_for('all jobs to run', lambda: self.producer.jobs('added') <= set(self.jobs_run()), 45)
        wait_for('all messages to be handled', lambda: set(self.published) <= set(self.handled), 45)
        assert sorted(self.jobs_run()) == list(range(len(self.producer.jobs('added')))), 'a job was refused, or ran twice'
        assert sorted(self.handled) == sorted(self.published), 'a message was handled twice'
        assert all(earlier < later for earlier, later in itertools.pairwise(self.tokens)), 'a token did not grow'


# Each fault begins when it is called. It may return a context manager, which keeps it going.

def throttled(node):
    def stop_briefly():
        node.signal(signal.SIGSTOP)
        time.sleep(0.045)
        node.signal(signal.SIGCONT)

    return repeating(stop_briefly, pause=0.005)


def slow_cpu(cluster, sick):
    """Leaves the node a tenth of the time, while scripts keep each replica busy for a fifth of it."""
    def run_script():
        began = time.monotonic()
        client.cmd('EVAL', "for i = 1, 5000000 do end return redis.call('INCR', 'scripts')", 0)
        durations.append(time.monotonic() - began)
        time.sleep(4 * min(durations))

    stack, durations = contextlib.ExitStack(), []
    client = stack.enter_context(next(node for node in cluster.all if node is not sick).client(timeout=60))
    run_script()
    stack.enter_context(repeating(run_script, pause=0))
    stack.enter_context(throttled(sick))
    return stack


def full_disk(_, sick):
    fill([sick], leaving=0)
    return repeating(lambda: leave_free(sick, 0), pause=0.2)  # The node may free enough space to recover.


def slow_disk(_, sick):
    sick.faults.set(sync_delay_ms=700)


def lossy_link(cluster, sick):
    """TCP turns lost packets into delays, and at times into broken connections."""
    cluster.proxy.isolate(sick.name, delay=(0, 0.4), truncate=0.03)


def link_that_only_sends(cluster, sick):
    for node in set(cluster.all) - {sick}:
        cluster.proxy.set(node.name, sick.name, hold=True)


def link_that_only_receives(cluster, sick):
    for node in set(cluster.all) - {sick}:
        cluster.proxy.set(sick.name, node.name, hold=True)


def crash_loop(_, sick):
    def crash():
        sick.kill()
        links = sick.log().count('"linked"')
        sick.start()
        wait_for('the node to reach both peers', lambda: sick.log().count('"linked"') >= links + 2)
    crash()
    # The node reports the loop itself, so it must live long enough to replay its log and answer.
    return repeating(crash, pause=1.5 * (SLOW if SANITIZER else 1))


def wrong_clock(_, sick):
    sick.faults.set(wall_ms=2 * LONG * 1000)


def former_disk(_, sick):
    sick.kill()
    sick.env['DATA_DIR'] = sick.data
    sick.start()


# Nodes that seem to share one machine do not count as starved while other tests overload it.
SEVERAL_HOSTS = {'n1': 'localhost'}
# What `status` says after the node's name. A bad link has several descriptions.
SYMPTOMS = {slow_cpu: '.*(lacks processor time|catching up|does not answer|not ready)', full_disk: '.*the disk is full', slow_disk: 'has a slow disk',
            lossy_link: '', link_that_only_sends: '', link_that_only_receives: '', crash_loop: 'keeps restarting', wrong_clock: 'has a wrong clock',
            former_disk: '.*was replaced'}


def replace_disk(cluster, node):
    node.kill()
    node.env['DATA_DIR'] = os.path.join(cluster.base, 'replacement')
    cluster.start()
    wait_for_redundancy(cluster)
    cluster.settle_leaders()


def check(fault, leads):
    needs_raft('the simulator has these faults under PBFT')
    hosts = SEVERAL_HOSTS if fault is slow_cpu else None
    with contextlib.ExitStack() as disks, ProxiedCluster(3, {'REQUEST_TIMEOUT': '60s'}, start=False, hosts=hosts) as cluster:
        if fault is full_disk:
            give_small_disks(disks, cluster)
        for node in cluster.all if fault in (slow_disk, wrong_clock) else ():
            node.faults = Faults(node)
        cluster.start()
        wait_raised(cluster)
        cluster.settle_leaders()
        leader = leader_of_database_0(cluster)
        sick = next(node for node in cluster.all if (node is leader) == leads)
        healthy = [node for node in cluster.all if node is not sick]
        if fault is former_disk:
            replace_disk(cluster, sick)

        verdicts = []
        with contextlib.ExitStack() as stack:
            applications = Applications(stack, healthy)
            applications.wait_for_steps(10)
            stack.callback(lambda: print(f"{fault.__name__} of {sick.name}, a {'leader' if leads else 'follower'}; longest pauses:",
                                         *(f'{name} {pause:.1f} s,' for name, pause in applications.pauses.items()), *verdicts[-1:]))
            applications.sources.enter_context(repeating(applications.measure_pauses))
            with fault(cluster, sick) or contextlib.nullcontext():
                def is_named():
                    verdicts.append(status(healthy[0]).partition('\n')[0])
                    return verdicts[-1].startswith('DEGRADED') and re.search(f'{sick.name} {SYMPTOMS[fault]}', verdicts[-1])

                # A node with a former disk is rebuilt by itself, possibly before anybody asks. Only its log shows it then.
                wait_for('status to name the node', lambda: is_named() or (fault is former_disk and '"old_copy"' in sick.log()), 45)
                applications.wait_for_steps(STEPS)
                applications.finish()


def test_a_leader_with_a_slow_cpu():
    check(slow_cpu, leads=True)


def test_a_follower_with_a_slow_cpu():
    check(slow_cpu, leads=False)


def test_an_idle_node_with_a_slow_cpu_is_named():
    needs_raft('the measurement does not depend on the protocol')
    with ProxiedCluster(3, hosts=SEVERAL_HOSTS) as cluster, throttled(cluster.all[0]):
        wait_for('status to name the node', lambda: f'{cluster.all[0].name} lacks processor time' in status(cluster.all[1]), 45)


def test_a_leader_with_a_full_disk():
    check(full_disk, leads=True)


def test_a_follower_with_a_full_disk():
    check(full_disk, leads=False)


@traits(tier='extended')
def test_a_leader_with_a_slow_disk():
    check(slow_disk, leads=True)


def test_a_follower_with_a_slow_disk():
    check(slow_disk, leads=False)


def test_a_leader_with_a_lossy_link():
    check(lossy_link, leads=True)


def test_a_follower_with_a_lossy_link():
    check(lossy_link, leads=False)


@traits(tier='extended')
def test_a_leader_with_a_link_that_only_sends():
    check(link_that_only_sends, leads=True)


def test_a_follower_with_a_link_that_only_sends():
    check(link_that_only_sends, leads=False)


def test_a_leader_with_a_link_that_only_receives():
    check(link_that_only_receives, leads=True)


def test_a_follower_with_a_link_that_only_receives():
    check(link_that_only_receives, leads=False)


def test_a_leader_with_a_crash_loop():
    check(crash_loop, leads=True)


def test_a_follower_with_a_crash_loop():
    check(crash_loop, leads=False)


def test_a_leader_with_a_wrong_clock():
    check(wrong_clock, leads=True)


def test_a_follower_with_a_wrong_clock():
    check(wrong_clock, leads=False)


def test_a_leader_with_a_former_disk():
    check(former_disk, leads=True)


def test_a_follower_with_a_former_disk():
    check(former_disk, leads=False)


if __name__ == '__main__':
    failed = False
    for test_name, test in list(globals().items()):
        if test_name.startswith('test_') and re.search(''.join(sys.argv[1:2]), test_name):
            child = multiprocessing.Process(target=test)
            child.start()
            child.join()
            failed |= child.exitcode != 0
    sys.exit(failed)
