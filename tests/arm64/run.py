#!/usr/bin/env python3
"""Builds Synaxis for arm64, and tests under qemu-user that it computes like the x86-64 build and shares a cluster with it.

  tests/arm64/run.py [--filter REGEX]

It needs an x86-64 machine with build/synaxis. Exit code 1 means that a test failed, and 77 that none can run here.
"""
import argparse
import os
import platform
import re
import sys
import traceback

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path += [os.path.join(ROOT, 'tests', 'process'), os.path.join(ROOT, 'tools', 'testing')]
os.environ.setdefault('SYN_TEST_SLOW', '6')  # The emulator is several times slower.


def main():
    import clusters
    import results_compared
    from harness import Skip
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--filter', default='')
    pattern = parser.parse_args().filter
    if platform.machine() != 'x86_64':
        print('the comparison needs an x86-64 machine')
        return 77
    failed = False
    for name, test in (*vars(results_compared).items(), *vars(clusters).items()):
        if name.startswith('test_') and callable(test) and re.search(pattern, name):
            try:
                test()
                print(f'arm64: {name} passed', flush=True)
            except Skip as skip:
                print(f'arm64: {name} skipped: {skip}', flush=True)
            except Exception:  # noqa: BLE001 a test may fail in any way; the report is its traceback
                print(f'{traceback.format_exc()}arm64: {name} FAILED', flush=True)
                failed = True
    return int(failed)


if __name__ == '__main__':
    sys.exit(main())
