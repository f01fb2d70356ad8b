"""Operates a real cluster. cluster_test.sh runs its node n1, and has written the file of n2."""

import dataclasses
import json
import logging
import os
import subprocess
import threading
from datetime import datetime, timedelta, timezone
from pathlib import Path

import spilo
from support import PATIENCE, Case, ctrl_c, texts_of, until, waits_in

WORK = Path(os.environ["WORK"])


class ClusterTest(Case):
    def test_an_agent_joins_and_a_client_operates_the_cluster(self) -> None:
        self.client = self.enterContext(spilo.Client.from_file(WORK / "n1.yml"))
        self.roles: list[spilo.Role] = []
        self.demotions: list[str] = []

        with self.start_agent() as self.agent:
            self.show_members()
            self.wait_and_plan()
            self.change_configuration()
            self.schedule_and_flush()
            self.get_refusals()
            self.spare_a_transaction()
            self.interrupt_a_switchover()
            self.show_the_past()
            self.print_results()
            self.restart_and_reinit()
            self.change_the_site()

            self.when(lambda: waits_in("_call"), ctrl_c)
            self.assertRaises(KeyboardInterrupt, self.agent.wait)
            until(self.agent.token)
            self.demotions.clear()
        self.assertEqual((len(self.demotions), self.roles[-1]), (1, spilo.Role.NONE))

    def start_agent(self) -> spilo.Agent:
        self.text = (WORK / "n2.yml").read_text()
        agent = spilo.Agent.from_text(self.text + "tags: {zone: zürich, empty: ''}\n")
        logging.basicConfig(filename=WORK / "n2.log", level=logging.INFO)
        agent.on_log(logging.getLogger("n2").log)
        agent.before_demotion(self.demotions.append, patience=60)
        agent.start(lambda old, new: self.roles.append(new), timeout=PATIENCE)
        agent.wait_for(spilo.Role.REPLICA, timeout=PATIENCE)
        until(lambda: "INFO:n2:" in (WORK / "n2.log").read_text())
        return agent

    def until_streaming(self, leader: str, timeline: int) -> spilo.State:
        """Waits until the replica streams from this leader, on this timeline or a later one."""
        with self.client.watch() as watch:
            state = None
            while change := watch.next(PATIENCE):
                if (state := change.state) and state.leader:
                    now = max(timeline, state.leader.timeline or 0)
                    seen = {(one.name == leader, one.state, one.timeline) for one in state.members}
                    if seen == {(True, "running", now), (False, "streaming", now)}:
                        return state
        raise AssertionError(f"no replica streams from {leader}: {state}")

    def show_members(self) -> None:
        state = self.until_streaming("n1", 1)
        n1, n2 = state.members
        self.assertEqual(state.leader, n1)
        self.assertEqual((n1.name, n1.role, n1.lag), ("n1", spilo.MemberRole.LEADER, None))
        self.assertEqual((n2.role, n2.timeline), (spilo.MemberRole.REPLICA, 1))
        self.assertIn(f"listen: {n2.host}:{n2.port}", self.text)
        self.assertEqual(n2.tags, {"zone": "zürich", "empty": ""})
        self.assertEqual((self.agent.may_write(), self.agent.token()), (False, None))
        until(lambda: self.agent.status().lag == 0)
        status = self.agent.status()
        self.assertEqual((status.role, status.leader), (spilo.Role.REPLICA, "n1"))

        self.assertEqual((self.client.cluster, self.client.clusters()), ("demo", ("demo", "other")))
        versions = [(name, spilo.__version__, None) for name in ("n1", "n2")]
        until(
            lambda: [(v.member, v.libspilo, v.problem) for v in self.client.versions()] == versions
        )
        self.assertEqual(self.client.risks("n2").slots, ())
        levels = {finding.level for finding in self.client.doctor(timeout=PATIENCE)}
        self.assertIn(spilo.FindingLevel.PROBLEM, levels)
        self.assertNotIn(spilo.FindingLevel.UNKNOWN, levels)

    def wait_and_plan(self) -> None:
        self.assertEqual(len(self.client.wait(members=2, timeout=PATIENCE).members), 2)
        self.client.wait(member="n2", state="streaming", timeout=PATIENCE)
        self.assertRaises(spilo.TimedOutError, self.client.wait, members=3, timeout=0.2)

        def steps(plan: spilo.Plan) -> list[tuple[str, str | None]]:
            return [(one.action, one.member) for one in plan.steps if one.action != "wait"]

        self.assertEqual(steps(self.client.plan_switchover()), [("switchover", None)])
        self.assertEqual(steps(self.client.plan_failover("n2")), [("failover", "n2")])
        self.assertEqual(self.client.plan_restart("n1").risks[0].kind, "outage")
        rolling = steps(self.client.plan_rolling_restart())
        self.assertEqual(rolling, [("restart", "n2"), ("switchover", "n2")])

    def change_configuration(self) -> None:
        before = self.client.config()
        warnings = self.client.patch_config({"postgresql": {"parameters": {"work_mem": "lots"}}})
        self.assertIn("work_mem", "".join(warnings))
        self.client.patch_config({"postgresql": {"parameters": {"work_mem": "8MB"}}})
        self.assertEqual(self.client.config()["postgresql"]["parameters"]["work_mem"], "8MB")
        self.client.replace_config(before)
        self.assertEqual(self.client.config(), before)

        self.client.pause(timeout=PATIENCE)
        self.assertTrue(self.client.state().paused)
        self.client.resume(timeout=PATIENCE)

        self.agent.reload(self.text + "tags: {zone: bern}\n")
        self.agent.reload()
        self.client.reload("n2")
        until(lambda: self.client.state().members[1].tags == {"zone": "bern"})
        self.agent.set_tags({"zone": None, "rack": 7}, timeout=PATIENCE)
        self.assertEqual(self.client.state().members[1].tags, {"rack": "7"})

    def schedule_and_flush(self) -> None:
        at = datetime.now(timezone(timedelta(hours=2))).replace(microsecond=0) + timedelta(days=1)
        self.client.schedule_switchover(at, "n2", leader="n1")
        expected = spilo.ScheduledSwitchover(at=at, candidate="n2")
        self.assertEqual(self.client.state().scheduled_switchover, expected)
        written = json.loads(json.dumps(dataclasses.asdict(self.client.state())))
        self.assertEqual(written["leader"]["role"], "leader")
        self.assertEqual(datetime.fromisoformat(written["scheduled_switchover"]["at"]["iso"]), at)
        self.client.flush_switchover()
        self.assertIsNone(self.client.state().scheduled_switchover)

        self.client.schedule_restart(at, "n2", start_timeout=60)
        until(lambda: self.client.state().members[1].scheduled_restart == at)
        self.client.flush_restart("n2")
        until(lambda: self.client.state().members[1].scheduled_restart is None)

    def get_refusals(self) -> None:
        client = self.client
        self.assertRaisesRegex(spilo.NotFoundError, "n9", client.reload, "n9")
        self.assertRaises(spilo.ConflictError, client.switchover, leader="n2")
        self.assertRaises(spilo.ConflictError, client.restart, "n2", if_pending=True)
        self.assertRaises(spilo.ConflictError, client.restart, "n2", if_older_than="13.0")
        self.assertRaises(spilo.ConflictError, client.remove)
        self.assertRaises(spilo.NotFoundError, client.abort_upgrade)
        self.assertRaisesRegex(spilo.Error, "99", client.check_upgrade, 99)
        self.assertRaisesRegex(spilo.Error, "99", client.upgrade, 99)
        self.assertRaisesRegex(spilo.InvalidArgumentError, "ttl", client.patch_config, {"ttl": "x"})
        self.assertEqual(client.rolling_restart(["n2"], if_pending=True), ())

    def spare_a_transaction(self) -> None:
        psql = [os.environ["PSQL"], "-XAtq", os.environ["N1"]]
        pipe = subprocess.PIPE
        with subprocess.Popen(psql, stdin=pipe, stdout=pipe, text=True, bufsize=1) as session:
            assert session.stdin and session.stdout
            session.stdin.write("BEGIN; SELECT txid_current(), pg_sleep(2);\n")
            session.stdout.readline()
            with self.assertRaises(spilo.Error) as caught:
                self.client.switchover("n2", no_terminate=True, timeout=PATIENCE)
        self.assertEqual(caught.exception.reason, "running_work")

    def interrupt_a_switchover(self) -> None:
        def interrupt(phase: spilo.Phase) -> None:
            self.assertIs(threading.current_thread(), threading.main_thread())
            self.assertIn(phase.member, ("n1", "n2"))
            ctrl_c()

        with self.assertRaises(KeyboardInterrupt) as caught:
            self.client.switchover("n2", on_phase=interrupt, timeout=PATIENCE)
        self.assertIs(vars(caught.exception)["may_have_changed"], True)

        self.agent.wait_for(spilo.Role.PRIMARY, timeout=PATIENCE)
        until(self.agent.may_write)
        self.until_streaming("n2", 2)
        until(lambda: self.roles == [spilo.Role.REPLICA, spilo.Role.PRIMARY])

    def show_the_past(self) -> None:
        until(lambda: [(s.timeline, s.new_leader) for s in self.client.history()] == [(1, "n2")])

        why = self.client.why(timeout=PATIENCE)
        self.assertEqual([decision.member for decision in why.current], ["n1", "n2"])
        self.assertIsInstance(why.decisions[-1].inputs, dict)

    def print_results(self) -> None:
        client = self.client
        results = client.state(), client.history(), client.why(), client.versions(), client.events()
        for result in (*results, self.agent.status()):
            for text in texts_of(result):
                self.assertIn("n2", text)

    def restart_and_reinit(self) -> None:
        phases: list[spilo.Phase] = []
        self.client.restart("n1", timeout=PATIENCE)
        self.client.reinit("n1", force=True, from_leader=True, on_phase=phases.append)
        self.assertEqual(phases[0].name, "requested")
        self.until_streaming("n2", 2)

        self.client.failover("n1", leader="n2", accept_loss=True, timeout=PATIENCE)
        self.until_streaming("n1", 3)
        self.assertEqual({(m.site, m.unfit) for m in self.client.state().members}, {(None, ())})
        with self.assertRaisesRegex(spilo.ConflictError, "no member has a zone"):
            self.client.switchover(site="b")
        self.assertEqual(self.client.switchover(no_terminate=True, timeout=PATIENCE), "n2")
        self.until_streaming("n2", 4)

    def change_the_site(self) -> None:
        self.client.demote_cluster(restore_command="false", discard="all", timeout=PATIENCE)
        self.agent.wait_for(spilo.Role.STANDBY_LEADER, timeout=PATIENCE)
        self.client.promote_cluster(accept_loss=True, timeout=PATIENCE)
        self.until_streaming("n2", 5)
