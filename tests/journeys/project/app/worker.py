"""Marks new orders as processed, and reconnects if the database goes away."""

import signal
import sys
import time

import psycopg
from settings import DATABASE_URL, RELEASE

PROCESS = "update orders set processed_by = %s where processed_by is null"

signal.signal(signal.SIGTERM, lambda *_: sys.exit())
while True:
    try:
        with psycopg.connect(DATABASE_URL, autocommit=True) as db:
            while True:
                db.execute(PROCESS, [RELEASE])
                time.sleep(0.5)
    except psycopg.OperationalError as error:
        print(error, file=sys.stderr)
        time.sleep(1)
