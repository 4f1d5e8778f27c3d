"""The console in a real browser: Debian's Chromium on a live cluster, driven by the scripts of tests/console."""
import contextlib

from harness import CALM, Cluster, released, wait_raised
from proxy import ProxiedCluster
from support.console import browse
from support.gateway_links import ProxiedGatewayCluster
from traits import traits

TRAITS = traits(tier='full', jobs=3, starts_first=True)


@traits(tier='browser')
def test_tabs_show_what_clients_did():
    browse('panels.mjs')


def test_actions_ask_first():
    browse('actions.mjs')


def test_keyboard_alone():
    browse('keyboard.mjs')


class SettledCluster(Cluster):
    """A cluster whose groups have their preferred leaders, and so hold no further elections."""

    def start(self):
        super().start()
        self.settle_leaders()
        return self


def test_the_protocol_step_by_step():
    """The script counts events, so neither a busy machine nor a transfer of leadership may cause an election."""
    browse('protocol.mjs', cluster_class=SettledCluster, env=CALM)


def test_accessibility_and_phone_layout():
    browse('accessibility.mjs')


def test_tiles_with_dead_nodes():
    browse('dead_nodes.mjs')


def test_tiles_with_broken_links():
    """Which nodes are ready depends on who leads, so a busy machine must not cause an election."""
    browse('partitions.mjs', cluster_class=ProxiedCluster, sharded=True, env=CALM)


def test_switching_nodes_under_tls_by_an_alias():
    browse('failover.mjs', site='https://localhost', env={'REQUIREPASS': 'secret'}, tls=True)


def test_switching_between_hosts():
    hosts = {f'n{number}': f'127.0.0.{number}' for number in (1, 2, 3)}
    browse('failover.mjs', env={'REQUIREPASS': 'secret'}, listed=lambda name, port: f'{name}@{hosts[name]}:{port}',
           per_node={name: {'NODE_HOST': host} for name, host in hosts.items()})


class UpgradingCluster(Cluster):
    """A cluster of the last release whose first node has been upgraded."""

    def start(self):
        for node in self.all:
            node.start(released())
        self.wait_ready()
        wait_raised(self)
        self.all[0].terminate()
        super().start()


def test_during_an_upgrade():
    browse('mixed_versions.mjs', cluster_class=UpgradingCluster)


@traits(tier='browser')
def test_gateways_are_counted():
    browse('gateways.mjs', cluster_class=ProxiedGatewayCluster, env={'GATEWAY_SECRET': 'n' * 32, 'GATEWAY_SECRET_OLD': 'o' * 32})


@contextlib.contextmanager
def raised_cluster(count, **options):
    with Cluster(count, **options) as cluster:
        wait_raised(cluster)
        yield cluster


@traits(tier='browser')
def test_the_page_of_a_topic():
    browse('topics.mjs', raised_cluster, env={'REQUIREPASS': 'secret'})


@traits(tier='browser')
def test_tasks_and_retries():
    browse('tasks.mjs', raised_cluster, env={'REQUIREPASS': 'secret'})


@traits(tier='browser')
def test_buttons_of_a_topic_hit_what_was_shown():
    browse('topic_actions.mjs', raised_cluster, env={'REQUIREPASS': 'secret'})


@traits(tier='browser')
def test_forcing_and_finding_locks():
    browse('lock_actions.mjs', raised_cluster, env={'REQUIREPASS': 'secret'})


def test_the_tasks_of_a_python_worker():
    browse('python_tasks.mjs', raised_cluster)


def test_services_and_ttls_in_an_outage():
    browse('outage.mjs', raised_cluster)


def test_a_thousand_topics():
    browse('topics_many.mjs', raised_cluster, sharded=True)


@traits(tier='browser')
def test_the_use_of_databases():
    browse('database_usage.mjs', raised_cluster, env={'REQUIREPASS': 'secret'})


@traits(tier='browser')
def test_a_password():
    browse('password.mjs', env={'REQUIREPASS': 'secret'})
