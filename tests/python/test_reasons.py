"""Provokes the reasons of errors.md, through each call of Client that can give them.

The store is an SQLite file that the test writes, and the members are stubs.
"""

import contextlib
import json
import re
import sqlite3
import threading
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import spilo
from support import PATIENCE, Case, run_python

LATER = datetime.now(timezone.utc) + timedelta(days=1)
WAIT = 2  # seconds; wait() gives its reason only when they have passed
CALLS: dict[str, Callable[[spilo.Client, str], object]] = {
    "state": lambda client, _: client.state(),
    "events": lambda client, _: client.events(),
    "sessions": lambda client, _: client.sessions(),
    "history": lambda client, _: client.history(),
    "why": lambda client, _: client.why(),
    "versions": lambda client, _: client.versions(),
    "doctor": lambda client, _: client.doctor(),
    "risks": lambda client, member: client.risks(member),
    "wait": lambda client, member: client.wait(member=member, timeout=WAIT),
    "plan_switchover": lambda client, member: client.plan_switchover(member),
    "plan_failover": lambda client, member: client.plan_failover(member),
    "plan_restart": lambda client, member: client.plan_restart(member),
    "plan_rolling_restart": lambda client, member: client.plan_rolling_restart([member]),
    "switchover": lambda client, member: client.switchover(member),
    "failover": lambda client, member: client.failover(member, accept_loss=True),
    "schedule_switchover": lambda client, member: client.schedule_switchover(LATER, member),
    "flush_switchover": lambda client, _: client.flush_switchover(),
    "restart": lambda client, member: client.restart(member),
    "schedule_restart": lambda client, member: client.schedule_restart(LATER, member),
    "flush_restart": lambda client, member: client.flush_restart(member),
    "rolling_restart": lambda client, member: client.rolling_restart([member]),
    "reload": lambda client, member: client.reload(member),
    "reinit": lambda client, member: client.reinit(member),
    "remove_member": lambda client, member: client.remove_member(member),
    "pause": lambda client, _: client.pause(),
    "resume": lambda client, _: client.resume(),
    "config": lambda client, _: client.config(),
    "patch_config": lambda client, _: client.patch_config({"ttl": 40}),
    "replace_config": lambda client, _: client.replace_config({"ttl": 40}),
    "check_upgrade": lambda client, _: client.check_upgrade(18),
    "upgrade": lambda client, _: client.upgrade(18),
    "rollback_upgrade": lambda client, _: client.rollback_upgrade(),
    "finalize_upgrade": lambda client, _: client.finalize_upgrade(),
    "abort_upgrade": lambda client, _: client.abort_upgrade(),
    "demote_cluster": lambda client, _: client.demote_cluster(host="127.0.0.1"),
    "promote_cluster": lambda client, _: client.promote_cluster(),
    "remove": lambda client, _: client.remove(),
}
HANDOVERS = "switchover failover schedule_switchover"
PLANS = "plan_switchover plan_failover"
ORDERS = "restart schedule_restart flush_restart reload reinit remove_member"

# A member decides these, and names them in a header.
OF_A_MEMBER = {
    HANDOVERS: "already_leader leader_mismatch no_candidate paused upgrade_running store_denied",
    "restart": "busy condition_unmet server_stopped paused",
    "schedule_restart": "already_scheduled",
    "reinit": "busy data_loss member_leads no_leader",
    "remove_member": "member_in_use leader_mismatch",
    "patch_config pause": "concurrent_change invalid_config no_config",
}
# These need what this file lacks.
ELSEWHERE = {
    "store_tls": "front/c_test.c",
    "unconfirmed": "cli/reasons_run.cpp",
}


class Stub(ThreadingHTTPServer):
    """Shows `pages`, and answers each other request with `refusal`."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.pages: dict[str, Any] = {}
        self.refusal: tuple[int, dict[str, str]] = 401, {}
        self.at_change: Callable[[], object] = lambda: None


class Handler(BaseHTTPRequestHandler):
    server: Stub

    def answer(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        page = self.server.pages.get(self.path) if self.command == "GET" else None
        if self.command != "GET":
            self.server.at_change()
        status, headers = self.server.refusal if page is None else (200, {})
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"no" if page is None else json.dumps(page).encode())

    do_GET = do_POST = do_PATCH = do_DELETE = answer

    def log_message(self, *_: object) -> None:
        pass


class ReasonsTest(Case):
    def setUp(self) -> None:
        super().setUp()
        self.stub = self.enterContext(Stub())
        threading.Thread(target=self.stub.serve_forever, args=[0.01]).start()
        self.addCleanup(self.stub.shutdown)
        self.address = f"127.0.0.1:{self.stub.server_port}"

        with spilo.Election(self.sqlite, "jobs", "a") as creator:
            creator.leader(timeout=PATIENCE)
        self.client = self.enterContext(spilo.Client.from_url(self.sqlite, "demo"))
        self.put("initialize", "7301234567890123456")
        self.put("config", {"ttl": 10, "loop_wait": 2, "retry_timeout": 4})
        self.put("leader", "n1")
        self.put_members(f"http://{self.address}")

    def put(self, key: str, value: object) -> None:
        path = f"{self.directory}/store.db"
        with contextlib.closing(sqlite3.connect(path, timeout=PATIENCE)) as store:
            store.execute("DELETE FROM keys WHERE key = ?", [key])
            if value is not None:
                text = value if isinstance(value, str) else json.dumps(value)
                store.execute("INSERT INTO keys VALUES ('demo', ?, ?, 1, 1, NULL)", [key, text])
            store.commit()

    def put_members(self, url: str, **more: object) -> None:
        both: dict[str, object] = {
            "conn_url": "postgres://127.0.0.1:5432/postgres",
            "api_url": f"{url}/patroni",
            "state": "running",
            "timeline": 1,
            "sets_defaults": True,
            "scheduled_restart": {"schedule": LATER.isoformat()},
        }
        self.put("members/n1", both | {"role": "primary"})
        replica: dict[str, object] = {"role": "replica", "replication_state": "streaming"}
        self.put("members/n2", {**both, **replica, **more})

    def fails(self, reason: str, call: Callable[[], object], name: str = "") -> None:
        with self.subTest(call=name, reason=reason):
            with self.assertRaises(spilo.Error) as caught:
                call()
            self.assertEqual(caught.exception.reason, reason, caught.exception)

    def expect(self, reason: str, names: str, member: str = "n2") -> None:
        for name in names.split():
            self.fails(reason, lambda: CALLS[name](self.client, member), name)

    def fails_to_wait(self, reason: str, **wishes: Any) -> None:
        self.fails(reason, lambda: self.client.wait(timeout=WAIT, **wishes), "wait")

    def test_each_reason_of_the_manual_has_a_test(self) -> None:
        tests = Path(__file__).parents[1]
        page = (tests.parent / "libspilo/manual/reference/errors.md").read_text()
        rows = re.findall(r"^\| `(\w+)` \| `(\w+)` \|", page, re.M)
        self.assertGreater(len(rows), 40)
        own = Path(__file__).read_text()
        for reason in (reason for reason, code in rows if reason != code):
            text = (tests / ELSEWHERE[reason]).read_text() if reason in ELSEWHERE else own
            self.assertTrue(re.search(rf"\b{reason}\b", text), reason)

    def test_the_store(self) -> None:
        self.client = self.enterContext(self.client.for_cluster("other"))
        self.expect("no_cluster", " ".join(CALLS))

        self.client = self.enterContext(spilo.Client.from_url(f"consul://{self.address}", "demo"))
        self.stub.refusal = 403, {}
        self.expect("store_denied", " ".join(CALLS))
        silent = self.enterContext(spilo.Client.from_url(self.silent_store()[0], "demo"))
        self.fails("store_unavailable", lambda: silent.state(timeout=0.1))
        self.fails("store_unavailable", lambda: silent.pause(timeout=0.1))
        self.fails("store_unavailable", lambda: silent.wait(timeout=0.1))
        self.fails("store_unavailable", lambda: silent.plan_switchover(timeout=0.1))

    def test_the_way_to_a_member(self) -> None:
        self.expect("member_denied", f"{HANDOVERS} {ORDERS} sessions patch_config pause")
        self.stub.refusal = 501, {}
        self.expect("member_too_old", "remove_member")
        self.stub.pages["/patroni"] = {"state": "running", "patroni": {"version": "4.1.4"}}
        self.stub.refusal = 412, {}
        self.fails("member_too_old", lambda: self.client.restart("n2", no_terminate=True))
        self.fails("member_too_old", lambda: self.client.switchover("n2", no_terminate=True))

        self.put_members("http://127.0.0.1:1")
        self.expect("member_unavailable", f"{ORDERS} sessions plan_restart")
        self.expect("candidate_not_ready", "plan_switchover")
        self.fails_to_wait("member_unavailable", member="n2", state="stopped")
        self.put_members(f"https://{self.address}")
        self.expect("member_tls", f"{ORDERS} sessions")

    def test_the_word_of_a_member(self) -> None:
        for names, reasons in OF_A_MEMBER.items():
            for reason in reasons.split():
                self.stub.refusal = 412, {"X-Spilo-Code": "refused", "X-Spilo-Error": reason}
                self.expect(reason, names)

        self.stub.refusal = 412, {"X-Spilo-Code": "no_candidate"}
        self.expect("candidate_not_ready", "schedule_switchover")
        self.stub.refusal = 200, {"X-Spilo-Code": "other_leader"}
        self.stub.at_change = lambda: self.put("leader", "n3")
        self.put("members/n3", {"role": "primary", "state": "running"})
        self.expect("other_leader", "switchover")

    def test_the_names(self) -> None:
        named = "restart schedule_restart flush_restart rolling_restart reload reinit risks"
        self.expect("no_member", f"{HANDOVERS} {named}", "n9")
        self.expect("no_member", f"{PLANS} plan_restart plan_rolling_restart wait", "n9")
        self.expect("already_leader", f"{HANDOVERS} {PLANS}", "n1")
        self.fails("leader_mismatch", lambda: self.client.plan_switchover("n2", leader="n3"))
        self.fails("leader_mismatch", lambda: self.client.plan_failover("n2", leader="n3"))
        self.fails("leader_mismatch", lambda: self.client.switchover("n2", leader="n3"))
        self.fails("leader_mismatch", lambda: self.client.failover("n2", leader="n3"))
        self.put_members(f"http://{self.address}", tags={"nofailover": True})
        self.expect("no_candidate", f"{HANDOVERS} {PLANS}")

    def test_the_state_of_the_cluster(self) -> None:
        self.expect("no_upgrade", "abort_upgrade")
        self.expect("upgrade_refused", "rollback_upgrade")
        self.expect("already_done", "promote_cluster")
        self.expect("member_leads", "remove")

        self.put("failover", {"leader": "n1"})
        self.stub.pages["/patroni"] = {"spilo": {"hands_over": True}}
        self.expect("too_late", "flush_switchover")
        self.put("failover", None)

        self.put("upgrade", {"id": "1", "to": 18, "steps": [{"phase": "convert"}]})
        self.expect("upgrade_running", f"{HANDOVERS} {PLANS} plan_rolling_restart pause")
        self.fails("too_late", lambda: self.client.upgrade(18, keep="n2"))
        self.put("upgrade", None)

        self.put("config", {"pause": True})
        self.expect("paused", "schedule_switchover schedule_restart plan_rolling_restart")
        self.put("config", None)
        self.expect("no_config", "config patch_config pause resume")
        self.put("leader", None)
        self.expect("no_leader", "switchover schedule_switchover remove_member demote_cluster")
        self.expect("no_leader", "plan_switchover plan_rolling_restart wait")

    def test_what_a_wait_lacks(self) -> None:
        # Both members give this answer, so n2 does not stream.
        self.stub.pages["/patroni"] = {"state": "running", "role": "primary", "xlog": {}}
        self.client.wait(leader=True, timeout=PATIENCE)
        self.fails_to_wait("degraded")
        self.fails_to_wait("condition_unmet", member="n2", state="stopped")
        self.put("failover", {"leader": "n1"})
        self.fails_to_wait("busy")
        self.put("config", {"pause": True})
        self.fails_to_wait("paused")
        self.put("upgrade", {"id": "1", "to": 18, "steps": [{"phase": "convert"}]})
        self.fails_to_wait("upgrade_running")

    def test_what_a_stop_would_break(self) -> None:
        work = self.stub.pages["/work"] = {"stops": 0, "called_off": 0, "all": "a transaction"}
        self.stub.pages["/patroni"] = {"spilo": {"can_hold": True}}
        client = self.client
        self.fails("running_work", lambda: client.restart("n2", no_terminate=True, wait=0))
        self.fails("running_work", lambda: client.upgrade(18, no_terminate=True, wait=0))

        # The work begins after the client has looked, so the member calls the stop off.
        work["all"] = ""
        self.stub.at_change = lambda: work.update(called_off=int(str(work["called_off"])) + 1)
        self.stub.refusal = 503, {"X-Spilo-Code": "failed"}
        self.fails("running_work", lambda: client.restart("n2", no_terminate=True, wait=0))
        self.stub.refusal = 503, {"X-Spilo-Code": "failed", "X-Spilo-Error": "running_work"}
        self.fails("running_work", lambda: client.switchover("n2", no_terminate=True))

        self.stub.pages["/logins"] = {"refused": {"n1": "no", "n2": "no"}}
        self.fails("login_mismatch", lambda: client.restart("n2", timeout=PATIENCE))
        self.stub.pages["/patroni"]["xlog"] = {}
        self.expect("login_mismatch", "plan_restart plan_switchover")

    def test_a_rolling_restart(self) -> None:
        self.put_members("http://127.0.0.1:1")
        self.put("config", {"loop_wait": 1})
        self.fails("degraded", lambda: self.client.rolling_restart(timeout=PATIENCE))
        self.expect("degraded", "plan_rolling_restart")

    def test_an_election(self) -> None:
        first, second = (self.enterContext(spilo.Election(self.sqlite, "jobs", n)) for n in "ab")
        first.start()
        first.wait_for_lock(timeout=PATIENCE)
        second.start()
        self.fails("already_started", second.start)
        self.fails("lock_held", lambda: second.wait_for_lock(timeout=0))
        self.fails("lock_held", lambda: second.hold(timeout=0))

    def test_a_process_without_descriptors(self) -> None:
        script = """if True:
            import resource, sys, spilo
            resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
            try:
                spilo.Election(sys.argv[1], "jobs", "a")
            except spilo.Error as error:
                print(error.reason)"""
        self.assertEqual(run_python(script, self.sqlite).stdout, "no_resources\n")
