"""Every library shares loads, renews their leases, and never returns a load that was invalidated before the call."""
import pathlib

from harness import wait_for
from libraries.scenarios.stage import happens, on_every_api
from support.c_client import addresses
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

LARGE = 'x' * 1_100_000


def gate(stage):
    return pathlib.Path(stage.node.data).with_name(f'gate-{stage.name}')


def leases(stage, *words):
    """Returns the CACHE.LEASE commands for the current key that contain these words."""
    return [sent for sent in stage.relay.sent('CACHE.LEASE') if {stage.name, *words} <= set(sent)]


def begin_load(stage, value, **options):
    """Returns a call whose loader is waiting for the gate."""
    call = stage.begin('fill', key=stage.name, value=value, gate=gate(stage), **options)
    call.event()
    return call


def begin_call(stage, value):
    """Returns a call that has had its first reply, unless a renewal's reply was held in its place."""
    reply = stage.relay.hold_reply('CACHE.LEASE')
    call = stage.begin('fill', key=stage.name, value=value)
    reply.deliver()
    return call


def test_callers_share_a_load_unless_it_was_invalidated():
    @on_every_api
    def scenario(stage):
        for value, status in ('small', 'OK'), (LARGE, 'OK'), ('fail', 'LOAD_FAILED'):
            for _ in stage.attempts('one outcome for all callers'):
                calls = [begin_load(stage, value), *(begin_call(stage, 'unused') for _ in range(2))]
                gate(stage).touch()
                if len({call.result(f'OK {status}')[0] for call in calls}) == 1:
                    break

            stage.rename()
            first = begin_load(stage, value)
            stage.raw.cmd('DEL', stage.name)
            # The rival's lease hides the invalidation from the second call.
            token = stage.raw.cmd('CACHE.LEASE', stage.name, 'FILL', 600_000)['token']
            second = begin_call(stage, 'new')
            gate(stage).touch()
            first.result(status)
            stage.raw.cmd('CACHE.LEASE', stage.name, 'ABANDON', token)
            assert second.result() == ['new']


def test_recursive_and_cancelled_loads_hold_nobody_up():
    @on_every_api
    def scenario(stage):
        assert stage.call('fill', key=stage.name, value='recursive') == ['inner']
        assert not leases(stage, 'WAIT')
        if stage.api in ('asyncio', 'node'):
            stage.rename()
            first, second = begin_load(stage, 'first'), begin_call(stage, 'second')
            first.interrupt()
            first.result('STOPPED')
            assert second.result() == ['second']


def test_nobody_queues_behind_a_third_load():
    @on_every_api
    def scenario(stage):
        for duration in stage.attempts('a lease that passes on at once'):
            token = stage.raw.cmd('CACHE.LEASE', stage.name, 'FILL', 8000)['token']  # This marks a second load.
            call = stage.begin('fill', key=stage.name, value='third', gate=gate(stage))
            if not happens(lambda: leases(stage, 'WAIT', '1'), duration):
                continue
            stage.raw.cmd('CACHE.LEASE', stage.name, 'ABANDON', token)
            call.event()
            if stage.raw.cmd('CACHE.LEASE', stage.name, 'WAIT', 1000)['result'] == 'fill':
                break
        gate(stage).touch()
        assert call.result() == ['third'] == [stage.raw.cmd('GET', stage.name)]


def test_a_slow_load_keeps_its_lease():
    @on_every_api
    def scenario(stage):
        for _ in stage.attempts('a renewed lease'):
            call = begin_load(stage, 'slow')
            if stage.raw.cmd('CACHE.LEASE', stage.name, 'WAIT', 5500)['result'] == 'wait':
                break
        token = int(wait_for('a renewal', lambda: leases(stage, 'RENEW'))[0][2])
        assert stage.raw.cmd('CACHE.LEASE', stage.name, 'RENEW', token + 1, 'FILL', 5000) == 0
        gate(stage).touch()
        assert call.result() == ['slow'] == [stage.raw.cmd('GET', stage.name)]
        assert stage.raw.cmd('CACHE.LEASE', stage.name, 'RENEW', token, 'FILL', 5000) == 0


def test_fallback_loads_without_the_cluster():
    @on_every_api
    def scenario(stage):
        for timeout in stage.attempts('a connection'):
            if stage.begin('connect', nodes=addresses(stage.relay), timeout=timeout // 2).status('OK UNAVAILABLE') == 'OK':
                break
        with stage.relay.partition():
            first = begin_load(stage, 'old', fallback=1)
            second = stage.begin('fill', key=stage.name, value='new', fallback=1)
            stage.begin('fill', key=stage.name, value='unused').result('UNAVAILABLE')
            gate(stage).touch()
            assert (first.result(), second.result()) == (['old'], ['new'])
        assert stage.raw.cmd('GET', stage.name) is None


def test_fallback_skips_the_cluster_after_a_failure_until_a_probe_succeeds():
    @on_every_api
    def scenario(stage):
        def fill():
            return stage.begin('fill', key=stage.name, value='loaded', fallback=1).result()

        for timeout in stage.attempts('a call that skips the cluster'):
            stage.raw.cmd('SET', stage.name, 'cached')
            if stage.begin('connect', nodes=addresses(stage.relay), timeout=timeout // 2).status('OK UNAVAILABLE') == 'OK':
                with stage.relay.partition():
                    assert fill() == ['loaded']
                if fill() == ['loaded']:
                    break
        wait_for('a successful probe', lambda: fill() == ['cached'])
