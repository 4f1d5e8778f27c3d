"""Unmodified drivers get the same transaction results from a cluster as from Redis."""
import os

from harness import ROOT, Skip
from test_drivers import node_modules, run
from test_streams import both_run
from traits import traits

TRAITS = traits(tier='extended', pbft=True, tls=True, beside=True)


def test_transactions_of_redis_py():
    if run('/usr/bin/python3', '-c', 'import redis').returncode:
        raise Skip('python3-redis is not installed')
    both_run('/usr/bin/python3', os.path.join(ROOT, 'tests', 'process', 'scripts', 'transactions_program.py'))


def test_transactions_of_ioredis():
    both_run('node', 'transactions.mjs', 'ioredis5', cwd=node_modules())


def test_transactions_of_node_redis():
    both_run('node', 'transactions.mjs', 'redis5', cwd=node_modules())
