#!/usr/bin/env python3
"""Records tests/compat/68e3423/aborted.tar.xz: three nodes whose log ends with a script on which that release aborts.

The script publishes a message that is one byte too large to store. The scripts before it come close, but succeed.
"""
import contextlib
import os

from make import HERE, pack

import harness
from support.sizes import LARGEST_PAYLOAD, PUBLISH_WITH_HEADERS


def main() -> None:
    harness.BINARY = harness.released('68e3423')
    with harness.Cluster(3, harness.CALM) as cluster, cluster.leader().client(timeout=60) as client:
        client.cmd('QUEUE.CREATE', 'topic', 'PARTITIONS', 1)
        client.cmd('EVAL', PUBLISH_WITH_HEADERS, 2, 'topic', 'largest', LARGEST_PAYLOAD, 'first')
        client.cmd('EVAL', PUBLISH_WITH_HEADERS, 2, 'topic', 'duplicate', LARGEST_PAYLOAD + 1, 'first')
        with contextlib.suppress(OSError):
            client.cmd('EVAL', PUBLISH_WITH_HEADERS, 2, 'topic', 'aborted', LARGEST_PAYLOAD + 1, 'second')
        harness.wait_for('a majority to abort', lambda: sum(not node.alive() for node in cluster.nodes) >= 2)
        for node in cluster.nodes:
            node.kill()
        pack(cluster, os.path.join(HERE, '68e3423', 'aborted.tar.xz'))
        cluster.nodes.clear()  # The failed assertions in their logs are expected.


if __name__ == '__main__':
    main()
