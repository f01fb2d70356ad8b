"""How a watch waits and ends. Its clusters do not exist, so each has one change: an error."""

import asyncio
import gc
import os
import select

import spilo
from support import PATIENCE, Case, ctrl_c, run_python, until, waits_in


class WatchTest(Case):
    def setUp(self) -> None:
        super().setUp()
        with spilo.Election(self.sqlite, "jobs", "a") as election:  # it creates the store
            election.start()
            election.wait_for_lock()
        self.store = spilo.Client.from_url(self.sqlite)

    def quiet_watch(self) -> spilo.Watch:
        watch = self.enterContext(self.store.for_cluster("none").watch())
        self.assertIsInstance(next(watch).error, spilo.NotFoundError)
        return watch

    def test_changes_name_their_cluster(self) -> None:
        clients = {name: self.store.for_cluster(name) for name in "abc"}
        with spilo.Watch(clients.values()) as watch:
            watch.remove(clients["b"])
            self.assertRaises(spilo.NotFoundError, watch.remove, clients["b"])
            self.assertEqual(select.select([watch], [], [], PATIENCE)[0], [watch])

            seen = {change.cluster: change.client for change in (next(watch), next(watch))}
            self.assertEqual(seen, {"a": clients["a"], "c": clients["c"]})
            self.assertIsNone(watch.next(0.05))

    def test_ctrl_c_ends_the_wait(self) -> None:
        watch = self.quiet_watch()
        self.when(lambda: waits_in("next"), ctrl_c)
        self.assertRaises(KeyboardInterrupt, list, watch)

    def test_close_ends_the_loop(self) -> None:
        watch = self.quiet_watch()
        self.when(lambda: waits_in("next"), watch.close)
        self.assertEqual(list(watch), [])

    def test_tasks_share_a_watch_and_end_with_it(self) -> None:
        watch = self.quiet_watch()

        async def main() -> None:
            clusters: asyncio.Queue[str] = asyncio.Queue()

            async def follow() -> None:
                async for change in watch:
                    clusters.put_nowait(change.cluster)

            tasks = [asyncio.create_task(follow()) for _ in range(3)]
            for name in "ab":
                watch.add(self.store.for_cluster(name))
                self.assertEqual(await clusters.get(), name)
            tasks.pop().cancel()
            watch.close()
            await asyncio.gather(*tasks)

        asyncio.run(asyncio.wait_for(main(), PATIENCE))

    def test_close_frees_the_descriptor(self) -> None:
        watch = self.quiet_watch()
        descriptor = watch.fileno()
        gc.disable()
        self.addCleanup(gc.enable)
        watch.close()
        until(lambda: not os.path.exists(f"/proc/self/fd/{descriptor}"))

    def test_a_program_can_end_with_an_open_watch(self) -> None:
        script = "import sys, spilo; w = spilo.Client.from_url(sys.argv[1], 'x').watch(); next(w)"
        ended = run_python(script, self.sqlite)
        self.assertEqual((ended.returncode, ended.stderr), (0, ""))
