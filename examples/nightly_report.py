"""A cron job that adds up a CSV file of `product,quantity` rows, and stores the totals in the key `report:sales`.

Put the same line into the crontab of several machines:

    0 3 * * * synaxis lock run nightly-report --wait 0 -- python3 /opt/shop/nightly_report.py /srv/orders.csv

`synaxis lock run` acquires and renews the lock, and terminates the job if the lock is lost. That is not enough if the
whole machine pauses: the job may wake up and write before it is terminated. The fencing token covers that case.
"""
import csv
import json
import os
import sys
import time
from collections import Counter

from redis import RedisError

from connection import connect, is_temporary


def build_report(path: str) -> str:
    """Returns the total quantity of each product, as JSON."""
    totals: Counter[str] = Counter()
    with open(path, newline="", encoding="utf-8") as orders:
        for product, quantity in csv.reader(orders):
            totals[product] += int(quantity)
    return json.dumps(totals, sort_keys=True)


def store_report(report: str, lock: str, token: str) -> bool:
    """Stores the report. Returns False if a later holder of the lock has already stored one."""
    client = connect()
    deadline = time.monotonic() + 30
    while True:
        try:
            client.execute_command("SET", "report:sales", report, "FENCE", lock, token)
            return True
        except RedisError as error:
            if str(error).startswith("FENCED"):
                return False
            if not is_temporary(error) or time.monotonic() > deadline:
                raise
            time.sleep(0.2)  # Repeating a fenced SET is safe, even if the first attempt took effect.


def main() -> None:
    lock, token = os.environ.get("SYNAXIS_RESOURCE"), os.environ.get("SYNAXIS_TOKEN")
    if not lock or not token or len(sys.argv) != 2:
        sys.exit("usage: synaxis lock run nightly-report -- python3 nightly_report.py ORDERS.csv")
    if not store_report(build_report(sys.argv[1]), lock, token):
        sys.exit("report discarded: the lock was lost, and a later run has stored its report")


if __name__ == "__main__":
    main()
