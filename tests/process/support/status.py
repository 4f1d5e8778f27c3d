"""Runs `synaxis status` and `can-stop`, and asks a node's probes."""
import re
import socket
import subprocess

from harness import BINARY, SLOW, retry, wait_for

PLUGIN_WORDS = ('OK', 'WARNING', 'CRITICAL', 'UNKNOWN')


def command(nodes, *words):
    """Returns the arguments that run the command-line client against these nodes."""
    return [BINARY, *words, '--nodes', ','.join(f'{node.host}:{node.resp}' for node in nodes)]


def run(nodes, *words):
    return subprocess.run(command(nodes, *words), capture_output=True, text=True, timeout=120 * SLOW, check=False)


def check(nodes, *words):
    """Runs `status --check`, and verifies the format of its output. Returns (state, line)."""
    done = run(nodes, 'status', '--check', *words)
    state = PLUGIN_WORDS[done.returncode]
    assert re.fullmatch(rf'SYNAXIS {state} - [^|\n]+(\|( \w+=(U|\d+(;;;0;\d+)?))+)?\n', done.stdout), done
    return state, done.stdout


def wait_verdict(nodes, pattern, code=0):
    """Waits until the first line of `status` matches. Returns the whole output."""
    last = []

    def matches():
        last[:] = [run(nodes, 'status')]
        return re.match(pattern, last[0].stdout) and last[0].returncode == code
    try:
        wait_for(pattern, matches)
    except AssertionError as error:
        raise AssertionError(f'{error}: {last}') from None
    return last[0].stdout


def fill(node):
    """Stores enough in all groups that moving them takes a while."""
    with node.client(timeout=60) as client:
        for i in range(60):
            retry(client.cmd, 'SET', f'{{k{i % 12}}}{i}', b'x' * 200000)


def status(cluster, *words):
    """Runs `synaxis status` on all nodes, with the first node's host names. Returns (exit code, output)."""
    nodes = ','.join(f'{node.host}:{node.resp}' for node in cluster.all)
    done = subprocess.run([*cluster.all[0].wrapper, BINARY, 'status', '--nodes', nodes, *words], capture_output=True, text=True, timeout=60 * SLOW, check=False)
    return done.returncode, done.stdout + done.stderr


def can_stop(cluster, name):
    code, line = status(cluster, '--can-stop', name)
    assert len(line.splitlines()) == 1 and line.startswith({0: 'yes: ', 1: 'no: '}[code]), (code, line)
    return code == 0, line


def ask(port, request):
    """Returns the status and the body of the answer, after checking that its headers reveal nothing."""
    with socket.create_connection(('127.0.0.1', port), timeout=10 * SLOW) as sock:
        sock.sendall(f'{request} HTTP/1.1\r\nHost: localhost\r\n\r\n'.encode())
        head, body = sock.makefile('rb').read().decode().split('\r\n\r\n', 1)
    assert 'synaxis' not in head.lower(), head
    return int(head.split()[1]), body
