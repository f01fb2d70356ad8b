"""What happened when, in seconds since the start of the run."""
import time

BEGAN = time.monotonic()


def now() -> float:
    return time.monotonic() - BEGAN


class Journal:
    def __init__(self) -> None:
        self.lines: list[str] = []

    def say(self, text: str) -> None:
        line = f"{now():8.2f}  {text}"
        self.lines.append(line)
        print(line, flush=True)
