"""Errors, bad input, Ctrl-C and cancellation. These tests need no server."""

import asyncio
import errno
import json
import os
import pickle
import signal
import sys
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any
from unittest import mock

import spilo
from support import Case, ctrl_c, run_python, waits_in

LATER = datetime.now(timezone.utc) + timedelta(days=1)

# The arguments for each blocking method of Client.
CALLS: dict[str, tuple[Any, ...]] = {
    **dict.fromkeys(["clusters", "state", "history", "why", "versions", "doctor", "config"], ()),
    **dict.fromkeys(["switchover", "flush_switchover", "rolling_restart", "pause", "resume"], ()),
    **dict.fromkeys(["abort_upgrade", "demote_cluster", "promote_cluster", "remove"], ()),
    **dict.fromkeys(["risks", "failover", "restart", "flush_restart", "reload", "reinit"], ("n1",)),
    **dict.fromkeys(["patch_config", "replace_config"], ({"ttl": 30},)),
    **dict.fromkeys(["rollback_upgrade", "finalize_upgrade"], ()),
    **dict.fromkeys(["check_upgrade", "upgrade"], (18,)),
    **dict.fromkeys(["events", "sessions"], ()),
    **dict.fromkeys(["wait", "plan_switchover", "plan_rolling_restart"], ()),
    **dict.fromkeys(["plan_failover", "plan_restart"], ("n1",)),
    "remove_member": ("n3",),
    "schedule_switchover": (LATER,),
    "schedule_restart": (LATER, "n1"),
}


class ErrorTest(Case):
    def test_a_missing_file(self) -> None:
        path = Path(self.directory, "none.yml")
        line = f"The configuration file {path} can't be read: No such file or directory"
        openers: list[Callable[[Path], object]] = [
            spilo.Client.from_file,
            spilo.Agent.from_file,
            lambda store: spilo.Election(store, "jobs", "a"),
        ]
        for opener in openers:
            with self.subTest(opener), self.assertRaises(FileNotFoundError) as caught:
                opener(path)
            error = pickle.loads(pickle.dumps(caught.exception))
            self.assertEqual((str(error), error.errno), (line, errno.ENOENT))
            self.assertIsInstance(error, spilo.NotFoundError)
            self.assertIsInstance(error, spilo.InvalidArgumentError)
            self.assertFalse(error.may_have_changed)

    def test_a_constructor_names_the_function_that_takes_a_path(self) -> None:
        arguments: list[Any] = ["n1.yml", b"n1.yml", Path("n1.yml"), 1, None]
        for kind in (spilo.Client, spilo.Agent):
            for argument in arguments:
                with self.subTest(argument), self.assertRaisesRegex(TypeError, "from_file"):
                    kind(argument)

    def node_text(self) -> str:
        node = {
            "scope": "demo",
            "name": "n1",
            "sqlite": {"path": f"{self.directory}/store.db"},
            "restapi": {"listen": "127.0.0.1:1"},
            "postgresql": {
                "listen": "127.0.0.1:2",
                "data_dir": f"{self.directory}/data",
                "authentication": {"replication": {"username": "replicator"}},
            },
        }
        return json.dumps(node)

    def test_an_agent_that_does_not_run(self) -> None:
        with self.assertRaisesRegex(spilo.InvalidArgumentError, "no-such-user"):
            spilo.Agent.from_text(self.node_text(), user="no-such-user", keep=["WALG_*"])
        with spilo.Agent.from_text(self.node_text()) as agent:
            status = agent.status()
            self.assertEqual((status.server, status.lag), (spilo.ServerState.UNKNOWN, None))
            self.assertRaises(spilo.ConflictError, agent.detach)

    def test_an_agent_names_a_missing_system_call(self) -> None:
        start = f"import spilo; spilo.Agent.from_text({self.node_text()!r}).start()"
        without = (Path(__file__).parent.parent / "support/without_call.py").read_text()
        said = run_python(without, "pidfd_open", "ENOSYS", sys.executable, "-c", start).stderr
        self.assertRegex(said, "UnsupportedError: .*pidfd_open.*Linux 5.9")

    def test_a_timeout(self) -> None:
        with spilo.Election(self.sqlite, "jobs", "a") as holder:
            holder.start()
            holder.wait_for_lock()
            with spilo.Election(self.sqlite, "jobs", "b") as other:
                other.start()
                with self.assertRaises(TimeoutError) as caught:
                    other.wait_for_lock(timeout=0.05)
        self.assertIsInstance(caught.exception, spilo.TimedOutError)
        self.assertFalse(spilo.may_have_changed(caught.exception))

    def test_an_error_has_its_reason(self) -> None:
        with spilo.Client.from_url(self.sqlite + ".none", "demo") as client:
            with self.assertRaises(spilo.NotFoundError) as caught:
                client.state()
        self.assertEqual(pickle.loads(pickle.dumps(caught.exception)).reason, "no_cluster")
        self.assertEqual(spilo.CancelledError("closed").reason, "cancelled")

    def test_an_error_crosses_processes(self) -> None:
        error = pickle.loads(pickle.dumps(spilo.AmbiguousError("why")))
        self.assertEqual((str(error), error.may_have_changed), ("why", True))

    def test_bad_input_is_refused_before_the_store_is_asked(self) -> None:
        client = spilo.Client.from_url(self.silent_store()[0], "demo")
        wrong: Any = "false"
        unset: Any = None
        refusals: list[tuple[type[Exception], str, Callable[[], object]]] = [
            (ValueError, "NUL", lambda: client.restart("n1\0n2")),
            (ValueError, "time zone", lambda: client.schedule_switchover(datetime.now())),
            (ValueError, "NaN", lambda: client.state(timeout=float("nan"))),
            (ValueError, "list of names", lambda: client.rolling_restart("n1")),
            (ValueError, "if_pending", lambda: client.restart("n1", if_pending=wrong)),
            (ValueError, "start_timeout", lambda: client.restart("n1", start_timeout=-1)),
            (ValueError, "wait", lambda: client.restart("n1", wait=-1)),
            (ValueError, "wait", lambda: client.upgrade(18, keep="n3", wait=-1)),
            (ValueError, "no_terminate", lambda: client.rolling_restart(no_terminate=wrong)),
            (ValueError, "`terminate", lambda: client.upgrade(18, terminate=wrong)),
            (TypeError, "as a str", lambda: client.rolling_restart([unset], timeout=1)),
            (TypeError, "True or False", lambda: client.failover("n1", accept_loss=wrong)),
            (TypeError, "as a dict", lambda: client.patch_config(wrong)),
            (ValueError, "for_cluster", lambda: spilo.Client.from_url(self.sqlite).state()),
            (ValueError, "scope", lambda: spilo.Agent.from_text("name: n1")),
        ]
        for kind, text, call in refusals:
            with self.subTest(text), self.assertRaisesRegex(kind, text):
                call()

    def test_an_empty_list_restarts_no_member(self) -> None:
        client = spilo.Client.from_url(self.silent_store()[0], "demo")
        self.assertEqual(client.rolling_restart([], timeout=1), ())
        self.assertEqual(client.rolling_restart(iter([]), timeout=1), ())

    def test_access_reaches_the_library_and_hides_its_password(self) -> None:
        access = spilo.Access(user="root", password="seKret", ca_file=Path("/none/ca.pem"))
        self.assertNotIn("seKret", repr(access))
        with self.assertRaisesRegex(spilo.Error, "/none/ca.pem"):
            spilo.Client.from_url(self.silent_store()[0], "demo", store=access).state()

    def test_a_missing_library_is_named(self) -> None:
        script = "import ctypes; load = ctypes.CDLL; ctypes.CDLL = lambda _: load('/none.so')\n"
        said = run_python(script + "import spilo").stderr
        self.assertRegex(said, "ImportError: .*install libspilo1")


class InterruptionTest(Case):
    def test_ctrl_c_ends_each_call_of_a_client(self) -> None:
        public = {name for name in dir(spilo.Client) if not name.startswith("_")}
        quick = {"from_file", "from_url", "cluster", "for_cluster", "watch", "cancel", "clone"}
        self.assertEqual(public - quick - {"close", "with_reason"}, set(CALLS))

        for name, arguments in CALLS.items():
            url, asked = self.silent_store()
            self.when(asked, ctrl_c)
            source = {"host": "127.0.0.1"} if name == "demote_cluster" else {}
            with self.subTest(name), spilo.Client.from_url(url, "demo") as client:
                with self.assertRaises(KeyboardInterrupt) as caught:
                    getattr(client, name)(*arguments, **source, timeout=None)
                self.assertFalse(spilo.may_have_changed(caught.exception))

    def test_a_client_works_after_ctrl_c_and_sigterm(self) -> None:
        before = signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))
        self.addCleanup(signal.signal, signal.SIGTERM, before)
        url, asked = self.silent_store()
        client = spilo.Client.from_url(url, "demo")

        self.when(asked, ctrl_c)
        self.assertRaises(KeyboardInterrupt, client.state, timeout=None)
        self.when(lambda: waits_in("_call"), lambda: os.kill(os.getpid(), signal.SIGTERM))
        self.assertRaises(SystemExit, client.state, timeout=None)
        with self.assertRaises((spilo.TimedOutError, spilo.UnavailableError)):
            client.state(timeout=0.05)

    def test_a_script_dies_of_ctrl_c_and_tells_the_outcome(self) -> None:
        script = """if True:
            import os, signal, socket, threading, spilo
            signal.signal(signal.SIGINT, signal.default_int_handler)
            server = socket.create_server(("127.0.0.1", 0))
            def interrupt():
                global connection
                connection = server.accept()
                os.kill(os.getpid(), signal.SIGINT)
            threading.Thread(target=interrupt).start()
            url = f"etcd3://127.0.0.1:{server.getsockname()[1]}"
            spilo.Client.from_url(url, "demo").pause(timeout=None)"""
        ended = run_python(script)
        self.assertEqual(ended.returncode, -signal.SIGINT, ended.stderr)
        if sys.version_info >= (3, 11):  # earlier exceptions have no notes
            self.assertIn("the interrupted call has changed nothing", ended.stderr)

    def test_the_recipe_of_the_page_keeps_the_interrupt(self) -> None:
        page = (Path(__file__).parents[2] / "libspilo/python/README.md").read_text()
        [recipe] = [part for part in page.split("```") if "except KeyboardInterrupt" in part]
        client = mock.Mock()
        client.switchover.side_effect = KeyboardInterrupt
        client.flush_switchover.side_effect = spilo.ConflictError("the handover has begun")
        # After an interrupt in exec() of a text, Python would end with SIGINT.
        code = compile(recipe.removeprefix("python"), "README.md", "exec")
        with self.assertRaises(KeyboardInterrupt):
            exec(code, {"spilo": spilo, "client": client, "print": client})
        client.flush_switchover.assert_called_once()

    def test_cancel_ends_related_clients_but_no_clone(self) -> None:
        url, asked = self.silent_store()
        store = spilo.Client.from_url(url)
        client, clone = store.for_cluster("demo"), store.clone()

        self.when(asked, store.cancel)
        self.assertRaises(spilo.CancelledError, client.state, timeout=None)
        self.assertRaises(spilo.CancelledError, store.clusters)
        with self.assertRaises((spilo.TimedOutError, spilo.UnavailableError)):
            clone.clusters(timeout=0.05)

    def test_a_signal_handler_can_close_a_waiting_client(self) -> None:
        url, asked = self.silent_store()
        client = spilo.Client.from_url(url, "demo")
        signal.signal(signal.SIGINT, lambda *_: client.close())

        self.when(asked, ctrl_c)
        self.assertRaises(spilo.CancelledError, client.state, timeout=None)
        self.assertRaisesRegex(spilo.CancelledError, "closed", client.state)

    def test_a_cancelled_task_ends_its_call(self) -> None:
        url, asked = self.silent_store()
        outcomes: list[type[spilo.Error]] = []

        def read(client: spilo.Client) -> None:
            try:
                client.state(timeout=None)
            except spilo.Error as error:
                outcomes.append(type(error))

        async def call() -> None:
            with spilo.Client.from_url(url, "demo").clone() as client:
                await asyncio.to_thread(read, client)

        async def main() -> None:
            task = asyncio.create_task(call())
            await asyncio.to_thread(asked)
            task.cancel()

        asyncio.run(main())
        self.assertEqual(outcomes, [spilo.CancelledError])
