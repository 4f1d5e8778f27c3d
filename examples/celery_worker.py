"""A Celery application whose tasks survive the loss of a node. Its one task writes the SHA-256 checksum of a file.

    python3 -m celery -A celery_worker worker     starts a worker
    python3 celery_worker.py FILE...              enqueues a task for each file
"""
import hashlib
import os
import sys
from pathlib import Path

from celery import Celery

from connection import NODES, SENTINEL_OPTIONS

app = Celery("celery_worker", broker=";".join(f"sentinel://{node}" for node in NODES))
app.conf.update(
    broker_transport_options={
        "master_name": "mymaster",
        "socket_timeout": 6,
        "sentinel_kwargs": SENTINEL_OPTIONS,
        "visibility_timeout": 600,  # An unacknowledged task runs again after this many seconds.
    },
    broker_connection_max_retries=None,  # Keep reconnecting, however long the cluster is unavailable.
    task_acks_late=True,  # Acknowledge a task after it has run, so that it outlives a worker that dies.
    task_reject_on_worker_lost=True,  # Requeue a task if its pool process dies.
)


# Celery acknowledges and drops a task that raises, unless it is retried. The pause must be below visibility_timeout.
@app.task(autoretry_for=(OSError,), max_retries=None, retry_backoff=True, retry_backoff_max=300)
def checksum(path: str) -> None:
    """Writes PATH.sha256. A task can run twice, so it replaces its result atomically."""
    digest = hashlib.sha256(Path(path).read_bytes()).hexdigest()
    temporary = Path(f"{path}.{os.getpid()}.tmp")
    temporary.write_text(f"{digest}  {path}\n")
    temporary.replace(f"{path}.sha256")


if __name__ == "__main__":
    for name in sys.argv[1:]:
        checksum.delay(os.path.abspath(name))  # When this returns, the task is on a majority of disks.
