"""Runs the programs obey* in drivers/.

Each reads one order a line, with tabs between its words. It answers `ok` and any value, or the
SQLSTATE and the text of an error. It repeats nothing.
"""
import os
import pathlib
import subprocess

DRIVERS = pathlib.Path(__file__).with_name("drivers")
JARS = "postgresql", "HikariCP", "slf4j-api", "slf4j-nop"
CLASSES = ":".join(f"/usr/share/java/{name}.jar" for name in JARS)
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-cp", CLASSES, f"{DRIVERS}/Obey.java"]
COMMANDS = {
    "psycopg 3": [f"{DRIVERS}/obey_python.py", "psycopg"],
    "asyncpg": [f"{DRIVERS}/obey_python.py", "asyncpg"],
    "Django": [f"{DRIVERS}/obey_python.py", "django"],
    "pgjdbc": JAVA,
    "HikariCP": [*JAVA, "pool"],
    "pg": ["node", f"{DRIVERS}/obey_pg.js"],
    "PDO": ["php", f"{DRIVERS}/obey_pdo.php"],
    "lib/pq": [os.environ.get("PQ_DRIVER", "obey_pq")],
}


class Program:
    def __init__(self, driver: str, router: int) -> None:
        self.process = subprocess.Popen(
            COMMANDS[driver],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env=os.environ | {"PGHOST": f"127.0.0.{router}"},
        )
        self.last: tuple[object, ...] = ()

    def order(self, *words: object) -> tuple[str, str]:
        assert self.process.stdin and self.process.stdout
        self.last = words
        print(*words, sep="\t", file=self.process.stdin, flush=True)
        code, _, text = self.process.stdout.readline().rstrip("\n").partition(" ")
        return code, text
