"""The main loop of the Python programs in this directory. repeat.mjs describes the protocol."""
import select
import sys
import time
import uuid

URL = sys.argv[1] if len(sys.argv) > 1 else 'redis://127.0.0.1:6379'
OWN = uuid.uuid4().hex[:8]


def repeat(job, errors):
    """Calls job(name) in a loop and prints its result. `errors` are the server and connection errors to retry after."""
    turn, good = 0, False
    # Nothing is written to stdin, so it becomes readable only when it is closed.
    while not good or not select.select([sys.stdin], [], [], 0)[0]:
        turn += 1
        try:
            print(job(f'{OWN}:{turn}'), flush=True)
            good = True
        except errors as error:
            print(f'again: {error!r}', flush=True)
            good = False
            time.sleep(0.1)
