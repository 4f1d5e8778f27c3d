"""All four client APIs work with the servers of the earlier releases that they support."""
from harness import CALM, RELEASE_VERSIONS, Cluster, cluster_version, needs_raft, released, wait_for
from libraries.scenarios.stage import Stage, play
from traits import traits

TRAITS = traits(tier='extended')


def pass_a_lock_on(stage: Stage) -> None:
    held = stage.lock().granted()
    waiting = stage.lock()
    stage.wait_for_waiters(1)
    held.release()
    assert waiting.granted().token > held.token
    waiting.release()
    assert stage.holders() == []


def write_a_key(stage: Stage) -> None:
    stage.call('set', key=stage.name, value='written')
    assert stage.raw.cmd('GET', stage.name) == 'written'
    stage.call('delete', key=stage.name)
    assert stage.raw.cmd('GET', stage.name) is None


def settle_jobs(stage: Stage) -> None:
    """A job that fails once is finished by its second delivery, and one that fails twice becomes a dead letter."""
    stage.create(max_deliveries=2)
    worker = stage.work()
    stage.publish('flaky')
    worker.handler('flaky', 1).end('throw', reason='no such town')
    worker.handler('flaky', 2).end()
    stage.publish('broken')
    for delivery in (1, 2):
        worker.handler('broken', delivery).end('throw', reason='no such town')
    stage.wait_for_messages(dead=1)
    worker.stop()


def use_every_service(release: str) -> None:
    def scenario(stage: Stage) -> None:
        for use in (pass_a_lock_on, write_a_key, settle_jobs):
            stage.rename()
            use(stage)

    needs_raft('the test starts a single node')
    with Cluster(1, env={**CALM, 'REQUEST_TIMEOUT': '60s'}, start=False) as cluster:
        node = cluster.nodes[0].start(released(release))
        wait_for("the release's version", lambda: node.ready() and cluster_version(node) == RELEASE_VERSIONS[release])
        play(scenario, node)


@traits(tier='full')
def test_the_libraries_work_at_cluster_version_10() -> None:
    use_every_service('0f1b047')


def test_the_libraries_work_at_cluster_version_11() -> None:
    use_every_service('5c298e9')


def test_the_libraries_work_at_cluster_version_12() -> None:
    use_every_service('d033241')
