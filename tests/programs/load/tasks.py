"""One round of bench/jobs/tasks.sh: prints the empty jobs per second of one worker, and its microseconds of CPU time per job.

Usage: tasks.py plain|unrecorded|recorded PORT COUNT CONCURRENCY
"""
import itertools
import json
import sys
import threading
import time

import synaxis


def main(kind: str, port: int, count: int, concurrency: int) -> None:
    app = synaxis.Tasks(f'127.0.0.1:{port}', queue=f'python-{kind}', result_ttl=60 if kind == 'recorded' else 0)
    queue, stop, ran = app.queue(), threading.Event(), itertools.count(1)

    def empty(number: int) -> int:
        if next(ran) == count:
            stop.set()
        return number

    app.task(empty)
    queue.publish_batch([json.dumps({'args': [number]}) for number in range(count)], headers={'task': 'empty'},
                        outcome=60 if kind == 'recorded' else None)
    began, used = time.monotonic(), time.process_time()
    if kind == 'plain':
        queue.work(lambda message: empty(*json.loads(message.payload)['args']), group='tasks', concurrency=concurrency, stop=stop)
    else:
        app.work(concurrency=concurrency, stop=stop)
    seconds, cpu_seconds = time.monotonic() - began, time.process_time() - used
    counts = queue.counts(group='tasks')
    assert (next(ran), counts.ready + counts.in_flight + counts.dead) == (count + 1, 0)
    print(f'{count / seconds:.1f} {cpu_seconds / count * 1e6:.1f}')


main(sys.argv[1], *map(int, sys.argv[2:]))
