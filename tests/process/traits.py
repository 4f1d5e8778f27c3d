"""A test's traits say which runs include it, and how it is run.

    TRAITS = traits(tier='extended', pbft=True)     # These apply to every test of the module.

    @traits(tier='full')                            # A test's own value wins over its module's. It still runs under PBFT.
    def test_a_million_keys():

catalogue.py reads these lines without importing the module, so each must be one line with literal values.
"""
import dataclasses

TIERS = ('default', 'extended', 'browser', 'full', 'long')


@dataclasses.dataclass(frozen=True)
class Traits:
    # The option of ./test that runs the test. tests/README.md says how to choose it.
    tier: str = 'default'
    # The test also runs under --consensus pbft. Where it does not apply there, it skips itself with harness.needs_raft().
    pbft: bool = False
    # CI has time for a few of the tests with `pbft`, each in its own tier. Only ./test --full runs the others under PBFT.
    pbft_in_ci: bool = False
    # The test also runs under --store redis, so it must not depend on a data directory.
    redis_store: bool = False
    # The test also runs under --tls. It connects through resp.Client or Node.http_connection(), and passes Node.tls_options() to programs.
    tls: bool = False
    # ./test --full also runs the test with one node of the last release.
    beside: bool = False
    # The test concerns the storage layer, so under Raft its data is on the real disk. Other tests keep their data in memory if there is room.
    on_disk: bool = False
    # The test gets five times the usual time limit, because it needs over a minute of CPU time or waits for another test's ports.
    long_timeout: bool = False
    # The test counts as this many of the runner's parallel jobs. A browser keeps a core busy by itself, and counts as three.
    jobs: int = 1
    # No other test starts while this one runs. It builds the server, or moves so much data that PBFT nodes would time out on a shared core.
    all_cores: bool = False
    # The test is among the longest. It starts early, so that the run does not end with it running alone.
    starts_first: bool = False


def traits(**values):
    """Returns a decorator that leaves its test unchanged. catalogue.py reads and checks the values."""
    return lambda test: test
