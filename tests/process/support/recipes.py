"""Extracts recipes from the manual and from --help, and runs them as shell scripts (tests/recipes.md)."""
import contextlib
import os
import re
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from harness import BINARY, ROOT, SLOW, Cluster, retry, wait_raised
from resp import text
from support.programs import Process


def manual(page: str, fragment: str) -> str:
    """Returns the first code block or code span of a page that contains `fragment`."""
    found = re.findall(r'```\w*\n(.*?)```|`([^`]+)`', Path(ROOT, page).read_text('utf-8'), re.S)
    return next(block + span for block, span in found if fragment in block + span)


def help_example(command: str, fragment: str = '') -> str:
    """Returns the first example in a command's --help that contains `fragment`, without its comment."""
    examples = subprocess.check_output([BINARY, *command.split(), '--help'], text=True).split('\n\n')[0]
    return next(line.split('   #')[0].strip() for line in examples.replace('&&\n', '&&').splitlines() if fragment in line)


class Shell:
    """Runs scripts without `set -e` in a cluster's directory, with its ports and paths in place of the manual's."""

    def __init__(self, cluster: Cluster, running: contextlib.ExitStack) -> None:
        self.cluster, self.running, self.home = cluster, running, Path(cluster.base)
        (self.home / 'bin').mkdir()
        (self.home / 'bin/synaxis').symlink_to(os.path.abspath(BINARY))
        self.env = {'PATH': f'{self.home}/bin:{os.environ["PATH"]}',
                    'SYNAXIS_NODES': ','.join(f'127.0.0.1:{node.resp}' for node in cluster.all)}
        self.local = {'/var/backups/synaxis': 'backups', '/var/lib/synaxis': 'lib', '/etc/synaxis': '.', '~/': './'}
        for number, node in enumerate((cluster.all * 3)[:3]):
            self.local.update({str(7379 + 10 * number): str(node.resp), f':{8000 + number}': f':{node.http}'})

    def translate(self, script: str) -> str:
        return re.sub('|'.join(self.local), lambda found: self.local[found[0]], script)

    def start(self, script: str) -> Process:
        return self.running.enter_context(Process(['bash', '-c', f'cd {self.home} || exit\n{self.translate(script)}'], self.env))

    def run(self, script: str, succeeds: bool = True) -> str:
        return finish(self.start(script), succeeds)

    def script(self, name: str, body: str) -> None:
        (self.home / name).write_text(f'#!/bin/bash\n{body}\n')
        (self.home / name).chmod(0o755)

    def lines(self, name: str) -> list[str]:
        path = self.home / name
        return path.read_text().splitlines() if path.exists() else []

    def send(self, *command: object) -> Any:
        with self.cluster.all[0].client(3) as client:
            return text(retry(client.cmd, *command))

    def stored(self, topic: str) -> int:
        return self.send('QUEUE.INFO', topic)['messages']


def rolling_restart(cluster: Cluster, between: Callable[[], object] = lambda: None) -> None:
    """Restarts three members in turn, and calls `between` just before it stops one."""
    for node in cluster.all[:3]:
        between()
        node.terminate(30)
        node.start()
        cluster.wait_ready()


def finish(process: Process, succeeds: bool = True) -> str:
    """Waits for a script, checks its exit code, and returns its output."""
    code = process.child.wait(90 * SLOW)
    assert (code == 0) == succeeds, (code, process.command[-1], process.text()[-2000:])
    return process.text()


@contextlib.contextmanager
def shell(nodes: int = 1, **options: Any) -> Iterator[Shell]:
    with Cluster(nodes, **options) as cluster, contextlib.ExitStack() as running:
        wait_raised(cluster)
        yield Shell(cluster, running)
