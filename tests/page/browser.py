#!/usr/bin/python3 -B
"""browser.py CHROMIUM PROFILE_DIR: one tab of a headless Chromium. Reads a command from each line, and answers with one line.

  open URL
  value EXPRESSION                    evaluates JavaScript in the page
  errors                              the warnings and errors in the console since the last such command
  screenshot WIDTH light|dark FILE    the whole page
"""
import base64
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any


class Tab:
    """Speaks the DevTools protocol through the descriptors 3 and 4 of Chromium."""

    def __init__(self, program: str, profile: str) -> None:
        flags = [
            "--headless",
            "--disable-gpu",
            "--disable-quic",
            "--no-first-run",
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
            "--disable-dev-shm-usage",
            "--hide-scrollbars",
            "--no-proxy-server",
            "--remote-debugging-pipe",
            f"--user-data-dir={profile}",
            *(["--no-sandbox"] if os.geteuid() == 0 else []),
        ]
        self.process = subprocess.Popen(
            ["sh", "-c", 'exec "$@" 3<&0 4>&1 </dev/null >&2', "sh", program, *flags],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        self.received = b""
        self.last_id = 0
        self.errors: list[str] = []
        self.session: dict[str, str] = {}
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.session = {
            "sessionId": self.call("Target.attachToTarget", targetId=target, flatten=True)[
                "sessionId"
            ]
        }
        self.call("Runtime.enable")
        self.call("Log.enable")

    def receive(self) -> Any:
        assert self.process.stdout
        while b"\0" not in self.received:
            more = os.read(self.process.stdout.fileno(), 1 << 20)
            if not more:
                sys.exit("Chromium has ended")
            self.received += more
        message, _, self.received = self.received.partition(b"\0")
        return json.loads(message)

    def call(self, method: str, **params: Any) -> Any:
        assert self.process.stdin
        self.last_id += 1
        self.process.stdin.write(
            json.dumps(
                {"id": self.last_id, "method": method, "params": params, **self.session}
            ).encode()
            + b"\0"
        )
        self.process.stdin.flush()
        while (message := self.receive()).get("id") != self.last_id:
            if message.get("method") in (
                "Runtime.exceptionThrown",
                "Runtime.consoleAPICalled",
                "Log.entryAdded",
            ):
                self.errors.append(json.dumps(message["params"]))
        return message.get("result", {})

    def value(self, expression: str) -> Any:
        return (
            self.call(
                "Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True
            )
            .get("result", {})
            .get("value")
        )

    def screenshot(self, width: str, scheme: str, file: str) -> None:
        self.call(
            "Emulation.setEmulatedMedia",
            features=[{"name": "prefers-color-scheme", "value": scheme}],
        )
        self.call(
            "Emulation.setDeviceMetricsOverride",
            width=int(width),
            height=600,
            deviceScaleFactor=1,
            mobile=False,
        )
        self.call(
            "Emulation.setDeviceMetricsOverride",
            width=int(width),
            height=self.value("document.body.scrollHeight"),
            deviceScaleFactor=1,
            mobile=False,
        )
        Path(file).write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))

    def obey(self, command: str, argument: str) -> str:
        if command == "value":
            value = self.value(argument)
            return value if isinstance(value, str) else json.dumps(value)
        if command == "errors":
            self.value("0")  # receives the messages so far
            errors, self.errors = self.errors, []
            return " ".join(errors)
        if command == "open":
            self.call("Page.navigate", url=argument)
        elif command == "screenshot":
            self.screenshot(*argument.split(" ", 2))
        else:
            sys.exit(f"unknown command: {command}")
        return ""

    def close(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()  # Chromium ends when its pipe is closed
        self.process.wait()


tab = Tab(sys.argv[1], sys.argv[2])
for line in sys.stdin:
    verb, _, rest = line.rstrip("\n").partition(" ")
    print(*tab.obey(verb, rest).split(), flush=True)
tab.close()
