"""The application of the `tasks` data sets (tests/process/support/compat_version_12.py). shop.mjs does the same in Node.js.

  shop.py store QUEUE       leaves a job in each state, and prints their IDs by label
  shop.py status ID...      prints the status of each job, by its ID
  shop.py finish QUEUE ID...   promotes these jobs, and runs the queue until it is empty

A release's library has run `store`, and later libraries run the rest.
"""
import dataclasses
import json
import sys
import threading
import time

import synaxis

DAY = 86400
app = synaxis.Tasks(result_ttl=365 * DAY, backoff=DAY, backoff_max=DAY)
mode, *arguments = sys.argv[1:]


@app.task
def resize(url, options=None, **more):
    synaxis.current_job().progress({'step': 'scaling'})
    return {'url': url, **(options or {}), **more}


@app.task
def charge(order):
    queue = synaxis.current_job().id.split(':')[0]
    resize.options(queue=queue).chain(f'receipt {order}')
    return 'paid'


@app.task
def flaky():
    if synaxis.current_job().attempt == 1:
        raise ConnectionError('the bank is closed')
    return 'second attempt'


@app.task
def hopeless():
    raise synaxis.DeadLetter('no such customer')


def store(queue):
    def enqueue(task, *values, **options):
        return task.options(queue=queue, **options).enqueue(*values)

    image = resize.options(queue=queue)
    jobs = {'succeeded': image.enqueue('größe.png', width=640), 'chaining': enqueue(charge, 7), 'failed': enqueue(hopeless)}
    app.work([queue], until_empty=True)
    jobs['retrying'] = enqueue(flaky)
    stop = threading.Event()
    worker = threading.Thread(target=app.work, args=[[queue]], kwargs={'stop': stop})
    worker.start()
    while jobs['retrying'].status().state != 'retrying':
        time.sleep(0.01)
    stop.set()
    worker.join()
    jobs.update(ready=image.enqueue('ready.png', width=320), urgent=enqueue(charge, 8, priority=3),
                delayed=enqueue(resize, 'delayed.png', delay=30 * DAY), cancelled=enqueue(resize, 'cancelled.png'))
    assert jobs['cancelled'].cancel()
    return {label: job.id for label, job in jobs.items()}


def status(*ids):
    return {id: dataclasses.asdict(app.job(id).status()) for id in ids}


def finish(queue, *ids):
    assert all(app.job(id).promote() for id in ids)
    app.work([queue], until_empty=True)


print(json.dumps({'store': store, 'status': status, 'finish': finish}[mode](*arguments), default=str))
