"""Leaves the tasks 100000 to 100009 of celery_gateway.py waiting, or reserved with and without a countdown."""
import os

from celery_gateway import app, job

for index in range(10):
    job.apply_async([100000 + index], countdown=5 if index % 3 == 0 else None)
channel = app.connection_for_read().default_channel
for _ in range(3):
    assert channel.basic_get('celery')
os._exit(0)  # A clean exit would requeue the reserved tasks.
