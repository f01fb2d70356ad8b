#!/usr/bin/python3
"""with_psycopg.py NUMBER [CONNINFO]: inserts the number with a prepared statement, until the first error."""
import sys
import time

import psycopg  # type: ignore[import]

with psycopg.connect(" ".join(sys.argv[2:])) as connection:
    while True:
        connection.execute("INSERT INTO ledger VALUES (%s)", [int(sys.argv[1])], prepare=True)
        connection.commit()
        time.sleep(0.02)
