"""A schedule follows the newest release that still runs it (docs/internals/schedules.md), under a simulated clock."""
import subprocess

from harness import ROOT, Cluster, Skip, retry
from queues.test_schedules import HOUR, Script, utc
from resp import as_map
from traits import traits

TRAITS = traits(pbft=True)

SIX = utc('2027-02-01 06:00')
SECOND, DAY = 1000, 24 * HOUR


class Runner:
    """A process that has started the schedule `s` with a cron rule."""

    def __init__(self, script: Script, now: int, cron: str, interval: int = SECOND) -> None:
        self.script, self.interval = script, interval
        self.definition = 0, cron, 'UTC', 'x', 0
        self.release = script.call(now, 'define', 's', *self.definition)

    def tick(self, now: int) -> int | None:
        """Returns the occurrence that was published, if any."""
        reply = as_map(self.script.call(now, 'tick', 's', 'UTC', now, '[0]', '', '', self.release, self.interval))
        if reply['status'] == 'resume':
            self.script.call(now, 'resume', 's', 'define', *self.definition)
            return self.tick(now)
        return reply['after_ms'] if reply['status'] == 'published' else None


def run(start: int, seconds: int, *runners: Runner) -> list[int]:
    """Lets each runner tick once a second, and returns what they have published."""
    times = range(start, start + seconds * SECOND, SECOND)
    return [due for now in times for runner in runners if (due := runner.tick(now))]


def rule(script: Script) -> str:
    return script.call(0, 'list', '')[0]['cron']


def test_restarts_outages_and_rollbacks() -> None:
    with Cluster(1) as cluster:
        script, now = Script(cluster), SIX + HOUR
        oldest, old, new = (Runner(script, now, f'0 {hour} * * *') for hour in (4, 5, 6))
        old = Runner(script, now, '0 5 * * *')
        run(now, 12, new, oldest, old)
        assert rule(script) == '0 6 * * *', 'a restart changes nothing'
        run(now + HOUR, 2, old)
        assert rule(script) == '0 6 * * *', 'the newest release has time to return after an outage'
        new.tick(now + HOUR + 2 * SECOND)
        five = SIX + DAY - HOUR
        assert run(five - SECOND, 6, oldest, old) == [five], 'the run that fell into the silence'
        run(five + 6 * SECOND, 12, oldest, old)
        assert rule(script) == '0 5 * * *'
        Runner(script, five + 20 * SECOND, '0 6 * * *')
        assert rule(script) == '0 6 * * *', 'deployed again'
        script.call(five, 'remove', 's')
        assert script.call(five, 'resume', 's', 'define', *old.definition) == 0
        Runner(script, five, '0 7 * * *')
        old.tick(five)
        assert rule(script) == '0 7 * * *', 'a process that has missed the removal is older'


def test_a_release_that_polls_rarely_is_awaited() -> None:
    with Cluster(1) as cluster:
        script = Script(cluster)
        old, new = Runner(script, SIX, '@daily'), Runner(script, SIX, '@weekly', 20 * SECOND)
        new.tick(SIX)
        run(SIX, 22, old)
        assert rule(script) == '@weekly'
        run(SIX + 22 * SECOND, 2, old)
        assert rule(script) == '@daily'


def test_a_change_publishes_the_due_run_and_an_idle_schedule_writes_nothing() -> None:
    with Cluster(1) as cluster:
        script = Script(cluster)
        Runner(script, SIX - 3 * DAY, '0 6 * * *')
        new = Runner(script, SIX + HOUR - SECOND, '0 7 * * *')
        assert run(SIX + HOUR, 3, new) == [SIX, SIX + HOUR]
        before = retry(script.client.cmd, 'XRANGE', 't:schedules{t}', '-', '+')
        run(SIX + 2 * HOUR, 5, new)
        assert retry(script.client.cmd, 'XRANGE', 't:schedules{t}', '-', '+') == before


@traits(tier='extended')
def test_the_script_of_the_last_release_runs_beside_this_one() -> None:
    shown = subprocess.run(['git', 'show', 'd033241:share/schedule.lua'], cwd=ROOT, capture_output=True, text=True, check=False)
    if shown.returncode:
        raise Skip('the history lacks the release')
    released = shown.stdout.replace("redis.call('TIME')", '{0, table.remove(ARGV) * 1000}')
    with Cluster(1) as cluster:
        script = Script(cluster)

        def start_old(now: int, name: str = 's', payload: str = 'x') -> None:
            script.call(now, 'define', name, 0, '0 5 * * *', 'UTC', payload, 0, script=released)

        def tick_old(now: int) -> str:
            return as_map(script.call(now, 'tick', 's', 'UTC', now, '[0]', script=released))['status']

        start_old(SIX - DAY)
        tick_old(SIX - DAY)
        start_old(SIX - DAY, 'filler', 'x' * (256 * 1024 - 340))
        new = Runner(script, SIX - SECOND, '0 6 * * *')
        assert new.tick(SIX - SECOND) == SIX - HOUR, 'a full store takes the change, and keeps what was due'
        script.call(SIX, 'remove', 'filler')
        start_old(SIX - SECOND)
        assert new.tick(SIX + SECOND) == SIX and rule(script) == '0 6 * * *', 'the old process has restarted'
        assert [tick_old(SIX + SECOND), tick_old(SIX + DAY), new.tick(SIX + DAY)] == ['waiting', 'published', None]
