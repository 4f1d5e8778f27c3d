"""Adds 40 tasks when it runs as a program. They wait until the file $GATE exists, and then print their numbers."""
import os
import time

import celery

app = celery.Celery('celery_full_database', broker=os.environ['REDIS_URL'], backend=os.environ['REDIS_URL'])


@app.task(name='run')
def run(number: int, padding: str) -> int:
    while not os.path.exists(os.environ['GATE']):
        time.sleep(0.01)
    os.write(1, f'ran {number}\n'.encode())
    return len(padding)


if __name__ == '__main__':
    for i in range(40):
        run.delay(i, 'x' * 8000)
