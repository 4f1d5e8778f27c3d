"""The console in a real browser: Debian's Chromium on a live cluster, driven by the scripts of tests/console."""
import json
import os
import shutil
import subprocess

from harness import ROOT, SLOW, Cluster, Skip, needs_one_program, network_interfaces

PACKAGES = os.path.join(ROOT, '.run', 'tools', 'console', 'node_modules')


def browse(script, **options):
    """Runs a script of tests/console against a new cluster. If the script fails, its output is the failure message."""
    needs_one_program('it has no console')
    if not shutil.which('node') or not os.path.isdir(os.path.join(PACKAGES, 'playwright-core')):
        raise Skip('playwright-core is not there: tools/setup.sh test could not fetch it from npm')
    if not shutil.which('chromium'):
        raise Skip('chromium is not installed: tools/setup.sh test could not install it')
    with network_interfaces(changing=False), Cluster(3, **options) as cluster:
        nodes = [{'name': node.name, 'resp': node.resp, 'http': node.http, 'pid': node.proc.pid} for node in cluster.nodes]
        env = {**os.environ, 'SYNAXIS_NODES': json.dumps(nodes), 'REDISCLI_AUTH': cluster.nodes[0].env.get('REQUIREPASS', '')}
        done = subprocess.run(['node', os.path.join(ROOT, 'tests', 'console', script)], env=env, capture_output=True, text=True, timeout=90 * SLOW, check=False)
        assert done.returncode == 0, done.stderr[-4000:] + done.stdout[-500:]


def test_tabs_show_what_clients_did():
    browse('panels.mjs')


def test_actions_ask_first():
    browse('actions.mjs')


def test_keyboard_alone():
    browse('keyboard.mjs')


def test_the_protocol_step_by_step():
    browse('protocol.mjs')


def test_accessibility_and_phone_layout():
    browse('accessibility.mjs')


def test_a_password():
    browse('password.mjs', env={'REQUIREPASS': 'secret'})
