#!/usr/bin/python3
"""obey_python.py psycopg|asyncpg|django: runs the orders of ../programs.py."""
import asyncio
import importlib
import io
import sys
from typing import Any

library: Any = importlib.import_module(sys.argv[1])
wait = asyncio.new_event_loop().run_until_complete


class Psycopg:
    db: Any

    def connect(self) -> None:
        self.db = library.connect("", autocommit=True)

    def script(self, sql: str) -> None:
        self.db.execute(sql)

    def run(self, sql: str, number: str) -> None:
        self.db.execute(sql.replace("?", "%s"), [int(number)])

    def ask(self, sql: str, number: str) -> Any:
        return self.db.execute(sql.replace("?", "%s"), [int(number)]).fetchone()[0]

    def batch(self, sql: str, *numbers: str) -> None:
        self.db.cursor().executemany(sql.replace("?", "%s"), [[int(it)] for it in numbers])

    def copy(self, *numbers: str) -> None:
        with self.db.cursor().copy("COPY marks (n) FROM STDIN") as copy:
            copy.write("\n".join(numbers) + "\n")

    def begin(self) -> None:
        self.db.execute("BEGIN")

    def commit(self) -> None:
        self.db.commit()

    def rollback(self) -> None:
        self.db.rollback()


class Asyncpg:
    db: Any

    def connect(self) -> None:
        self.db = wait(library.connect())

    def script(self, sql: str) -> None:
        wait(self.db.execute(sql))

    def run(self, sql: str, number: str) -> None:
        wait(self.db.execute(sql.replace("?", "$1"), int(number)))

    def ask(self, sql: str, number: str) -> Any:
        return wait(self.db.fetchval(sql.replace("?", "$1"), int(number)))

    def batch(self, sql: str, *numbers: str) -> None:
        wait(self.db.executemany(sql.replace("?", "$1"), [[int(it)] for it in numbers]))

    def copy(self, *numbers: str) -> None:
        lines = io.BytesIO("\n".join(numbers).encode() + b"\n")
        wait(self.db.copy_to_table("marks", source=lines, columns=["n"]))

    def begin(self) -> None:
        self.script("BEGIN")

    def commit(self) -> None:
        self.script("COMMIT")

    def rollback(self) -> None:
        self.script("ROLLBACK")


class Django:
    def __init__(self) -> None:
        database = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres"}
        importlib.import_module("django.conf").settings.configure(DATABASES={"default": database})
        self.db = importlib.import_module("django.db")
        self.blocks: list[Any] = []

    def connect(self) -> None:
        self.db.connection.close()
        self.db.connection.ensure_connection()

    def run(self, sql: str, number: str) -> Any:
        with self.db.connection.cursor() as cursor:
            cursor.execute(sql.replace("?", "%s"), [int(number)])
            return cursor.description and cursor.fetchone()[0]

    ask = run

    def begin(self) -> None:
        self.blocks.append(importlib.import_module("django.db.transaction").atomic())
        self.blocks[0].__enter__()

    def commit(self) -> None:
        self.blocks.pop().__exit__(None, None, None)

    def rollback(self) -> None:
        if self.blocks:
            self.blocks.pop().__exit__(Exception, None, None)


driver = globals()[sys.argv[1].title()]()
for line in sys.stdin:
    verb, *arguments = line.rstrip("\n").split("\t")
    try:
        print("ok", getattr(driver, verb)(*arguments), flush=True)
    except Exception as error:
        code = getattr(error, "sqlstate", None) or getattr(error.__cause__, "pgcode", None)
        print(code or "none", *str(error).split(), flush=True)
