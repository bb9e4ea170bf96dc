"""Measures the time from an insert's reply until the view `totals` shows it, at 10,000 rows a second.

Usage: lag.py URL SECONDS
"""

import random
import sys
import time
from itertools import count
from multiprocessing import Process

import psycopg

ROWS_PER_SECOND = 10_000
ROWS_PER_INSERT = 20


def write(url: str, seconds: float) -> None:
    """Sends the load on a schedule, and fails if it falls behind."""
    statement = "INSERT INTO payments VALUES " + ", ".join(["(%s, 1)"] * ROWS_PER_INSERT)
    with psycopg.connect(url, autocommit=True) as db:
        began = time.monotonic()
        for sent in range(0, int(ROWS_PER_SECOND * seconds), ROWS_PER_INSERT):
            time.sleep(max(0, began + sent / ROWS_PER_SECOND - time.monotonic()))
            db.execute(statement, [random.randrange(100_000) for _ in range(ROWS_PER_INSERT)])
        if time.monotonic() > began + seconds * 1.05:
            sys.exit("the peer did not take the load")


def main(url: str, seconds: float) -> None:
    load, waits = Process(target=write, args=(url, seconds)), []
    load.start()
    with psycopg.connect(url, autocommit=True) as db:
        for card in count(1_000_000):
            if not load.is_alive():
                break
            db.execute("INSERT INTO payments VALUES (%s, 1)", (card,))
            replied = time.monotonic()
            while not db.execute("SELECT n FROM totals WHERE card = %s", (card,)).fetchone():
                time.sleep(0.0002)
            waits.append((time.monotonic() - replied) * 1000)
            time.sleep(0.005)
    waits.sort()
    median, p99 = waits[len(waits) // 2], waits[len(waits) * 99 // 100]
    print(f"until the view shows an insert: p50 {median:.1f} ms, p99 {p99:.1f} ms, of {len(waits)} inserts")
    sys.exit(load.exitcode)


if __name__ == "__main__":
    main(sys.argv[1], float(sys.argv[2]))
