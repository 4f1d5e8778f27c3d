"""A worker that credits each payment to its account exactly once, although messages are delivered at least once.

    python3 exactly_once_worker.py NAME

Give each worker its own NAME, and keep the name across restarts so that the worker gets its partitions back at once.
A message's key is the account, and its payload is the amount in cents.
"""
import logging
import re
import signal
import sys
import time
from typing import Any

from redis import Redis, RedisError, ResponseError

from connection import connect, is_temporary

# One transaction changes all of these. In a sharded or upgraded cluster, give them a common hash tag.
PAYMENTS, BALANCES, CONFIRMATIONS = "payments", "balances", "confirmations"
CONSUMER_GROUP = "accounting"


def credit(client: Redis, message: dict[str, Any]) -> None:
    """Credits one payment. Raises STALERECEIPT, and changes nothing, if this delivery is no longer valid."""
    account, cents, receipt = message["key"], message["payload"], message["receipt"]

    # Validate first: as in Redis, a command that fails inside MULTI does not undo the other commands.
    if not account or not re.fullmatch(r"[0-9]{1,9}", cents):
        client.execute_command("QUEUE.NACK", PAYMENTS, "GROUP", CONSUMER_GROUP, receipt, "FATAL", "REASON", "malformed")
        logging.warning("%s is malformed, and became a dead letter", message["id"])
        return

    # The effects commit together with the acknowledgement, and a message can be acknowledged only once.
    with client.pipeline(transaction=True) as transaction:
        transaction.execute_command("QUEUE.ACK", PAYMENTS, "GROUP", CONSUMER_GROUP, receipt)
        transaction.hincrby(BALANCES, account, int(cents))
        transaction.execute_command("QUEUE.PUBLISH", CONFIRMATIONS, message["id"], "KEY", account)
        replies = transaction.execute(raise_on_error=False)
    for command, reply in zip(("HINCRBY", "QUEUE.PUBLISH"), replies[1:]):
        if isinstance(reply, Exception):
            # The other commands took effect, so record what a repair needs, and stop before more payments fail.
            sys.exit(f"{message['id']} ({cents} cents to {account}) is a dead letter, because its {command} failed: {reply}")
    logging.info("%s credited %s cents to %s", message["id"], cents, account)


def poll(client: Redis, name: str) -> None:
    """Waits up to a second for a payment, and credits it."""
    reply = client.execute_command("QUEUE.CONSUME", PAYMENTS, "GROUP", CONSUMER_GROUP, "CONSUMER", name, "BLOCK", 1000)
    for fields in reply:
        # A message is a map in RESP3, which redis-py 8 uses by default, and a flat list in RESP2.
        message = fields if isinstance(fields, dict) else dict(zip(fields[::2], fields[1::2]))
        try:
            credit(client, message)
        except ResponseError as error:
            if not str(error).startswith("STALERECEIPT"):
                raise
            logging.warning("%s skipped: the receipt is stale", message["id"])


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: python3 exactly_once_worker.py NAME")
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    name, client = sys.argv[1], connect()
    stop_signals: list[int] = []
    for stop_signal in (signal.SIGINT, signal.SIGTERM):
        signal.signal(stop_signal, lambda number, frame: stop_signals.append(number))

    while not stop_signals:
        try:
            poll(client, name)
        except RedisError as error:
            if not is_temporary(error):
                raise
            # There is nothing to repair: either the transaction committed, or its message will be delivered again.
            logging.warning("retrying after: %s", error)
            time.sleep(0.2)

    # Leaving hands this worker's partitions to the others without a delay.
    client.execute_command("QUEUE.LEAVE", PAYMENTS, "GROUP", CONSUMER_GROUP, "CONSUMER", name)


if __name__ == "__main__":
    main()
