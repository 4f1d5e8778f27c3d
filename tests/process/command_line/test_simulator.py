"""`synaxis sim` reports a seed whose process dies, and runs the remaining seeds."""
import contextlib
import json
import os
import pathlib
import re
import resource
import signal
import subprocess

from harness import BINARY, SANITIZER, SLOW, wait_for
from traits import traits


def sleeping_children(parent):
    """Returns the IDs of the children of process `parent` that are blocked in a system call."""
    found = []
    for path in pathlib.Path('/proc').glob('[0-9]*/stat'):
        with contextlib.suppress(OSError):
            state, its_parent = path.read_bytes().rpartition(b')')[2].split()[:2]
            if (state, int(its_parent)) == (b'S', parent):
                found.append(int(path.parent.name))
    return found


@traits(tier='extended')
def test_the_remaining_seeds_run_after_an_abort_and_a_crash():
    """Nothing reads the trace at first, so both workers block on the full pipe in their first seeds, 1 and 2."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    # A failed assertion raises SIGABRT. Under ThreadSanitizer, the simulator handles no other signal.
    signals = (signal.SIGABRT, signal.SIGABRT if SANITIZER == 'tsan' else signal.SIGSEGV)
    command = [BINARY, 'sim', '--seeds', '1..5', '--jobs', '2', '--work', 'locks', '--lite', '--seconds', '20', '--verbose', '--summary', 'json']
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, pipesize=4096, text=True, errors='replace') as simulator:
        try:
            workers = wait_for('both workers to block', lambda: len(found := sleeping_children(simulator.pid)) == 2 and found)
            for worker, number in zip(workers, signals):
                os.kill(worker, number)
            output, errors = simulator.communicate(timeout=60 * SLOW)
        finally:
            simulator.kill()
    assert sorted(re.findall(r'replay: synaxis sim --seed (\d+) --work locks ', errors)) == ['1', '2'], errors
    assert sorted(re.findall(r'the process that ran seed (\d+) died', output)) == ['1', '2'], output[-2000:]
    totals = json.loads(output[output.rindex('{"commit"'):])
    assert (simulator.returncode, totals['seeds'], totals['failed']) == (1, 5, 2), totals
