"""Python and Node.js call each other's handlers while their node, which leads the topics, fails."""
import contextlib

from harness import wait_for
from libraries.scenarios.drivers import LONG, Driver
from support.c_client import addresses, fault, faulty_cluster, leader_first
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

PAIRS = ('python', 'node'), ('asyncio', 'node'), ('node', 'python'), ('node', 'asyncio')
JOBS = 'bytes', 'json', 'nothing', 'failing', 'committed', 'cancelled'
DOCUMENT = '{"pages":[1,2.5,null,true],"title":"a"}'


class Pair:
    """A producer whose calls are all being handled by a worker in the other language."""

    def __init__(self, producer: Driver, consumer: Driver) -> None:
        self.topic = f'{{shop}}{producer.api}-{consumer.api}'
        producer.call('create', topic=self.topic, partitions=1, visibility=LONG, max_deliveries=1)
        self.calls = {job: producer.begin('call', topic=self.topic, payload=job, timeout=LONG) for job in JOBS}
        worker = consumer.begin('work', topic=self.topic, concurrency=len(JOBS))
        self.handlers = {handler.payload: handler for handler in (worker.handler() for _ in JOBS)}
        self.handlers['committed'].commit(f'{self.topic}:done').result()

    def end_handlers(self) -> None:
        self.handlers['bytes'].end(returns='bytes:Zürich')
        self.handlers['json'].end(returns=f'json:{DOCUMENT}')
        self.handlers['nothing'].end()
        self.handlers['failing'].end('throw', reason='no paper')

    def check_results(self) -> None:
        assert self.calls['bytes'].result() == ['bytes', 'Zürich']
        assert self.calls['json'].result() == ['json', DOCUMENT]
        assert self.calls['nothing'].result() == ['json', 'null']
        assert 'no paper' in self.calls['failing'].result('DEAD')[0]
        self.calls['cancelled'].result('NORESULT')
        # The producer must still wait for the handler that has committed.
        self.handlers['committed'].end(returns='json:7')
        assert self.calls['committed'].result() == ['json', '7']


def survive(kind: str) -> None:
    with faulty_cluster() as cluster, contextlib.ExitStack() as stack:
        drivers = {api: stack.enter_context(Driver(api)) for api in dict(PAIRS)}
        cluster.settle_leaders()
        nodes = leader_first(cluster)
        raw = stack.enter_context(nodes[-1].client(3, timeout=60))
        for driver in drivers.values():
            driver.connect(addresses(*nodes))
        pairs = [Pair(drivers[producer], drivers[consumer]) for producer, consumer in PAIRS]
        with fault(cluster, nodes[0], kind):
            for pair in pairs:
                pair.end_handlers()
            for pair in pairs:
                command = 'QUEUE.CANCEL', pair.topic, 'FORCE', pair.handlers['cancelled'].id
                wait_for('the cancellation', lambda command=command: raw.cmd(*command) in (0, 1))
            for pair in pairs:
                pair.check_results()


def test_the_leader_is_killed() -> None:
    survive('kill')


@traits(tier='full')
def test_the_leader_is_frozen() -> None:
    survive('freeze')
