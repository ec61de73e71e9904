"""Draws an incident with a health check, and the command or fault that comes during it."""

import random
from collections.abc import Iterator
from dataclasses import replace

from tests.operator_sim.scenario import Mount, Service, Step

SLOW_START_S = 130


class HealthIncident:
    """Adds the server `wiki` to the last deployment's file, and `indexer`, which may await it."""

    def __init__(self, rng: random.Random, last: Step) -> None:
        self._rng = rng
        self._last = last
        has_data = rng.random() < 0.55
        self._wiki = Service(
            "wiki",
            has_health_check=True,
            has_short_check=True,
            replicas=rng.choice((1, 1, 1, 2) if has_data else (1, 2, 3)),
            published=8060,
            host=rng.choice(("", "wiki.example")),
            mounts=(Mount("/mnt/pages", "pages"),) if has_data else (),
        )
        self._indexer = Service("indexer", awaits=rng.choice(("", "wiki")))

    def steps(self) -> Iterator[Step]:
        kinds = (self._slow_start, self._wrong_check, self._never_healthy, self._hang)
        return self._rng.choices(kinds, (4, 3, 2, 3))[0]()

    def _slow_start(self) -> Iterator[Step]:
        if self._rng.random() < 0.5:
            yield self._deploy()
        only_reads = self._rng.random() < 0.25
        yield self._release(flaw="slow-start", start_s=SLOW_START_S, only_reads=only_reads)
        yield from self._next_event()
        yield Step("wait", wait_s=SLOW_START_S * self._wiki.replicas + 30)

    def _wrong_check(self) -> Iterator[Step]:
        if self._rng.random() < 0.3:
            yield self._deploy()
        yield self._release(flaw="wrong-check")
        yield from self._next_event()
        yield self._release()
        yield self._release(flaw="")
        if self._rng.random() < 0.5:
            yield Step("rollback", wait_s=45)
        yield Step("wait", wait_s=30)

    def _never_healthy(self) -> Iterator[Step]:
        yield self._deploy()
        yield self._release(flaw="never-healthy", only_reads=self._rng.random() < 0.5)
        yield from self._next_event()
        yield self._release(flaw="", only_reads=False)
        yield Step("wait", wait_s=30)

    def _hang(self) -> Iterator[Step]:
        yield self._deploy()
        if self._rng.random() < 0.5:
            yield self._release()
        count = self._rng.choice((1, self._wiki.replicas))
        yield Step("hang", name="wiki", number=count, wait_s=self._rng.choice((5, 40)))
        yield from self._next_event()
        yield Step("wait", wait_s=670 if self._wiki.mounts else 190)

    def _next_event(self) -> list[Step]:
        events = {
            "nothing": [],
            "deploy again": [self._deploy()],
            "rollback": [Step("rollback", wait_s=45)],
            "restart": [Step("service-restart", name="wiki", wait_s=45)],
            "stop and start": [Step("stack-stop"), Step("stack-start", wait_s=45)],
            "scale": [Step("scale", name="wiki", number=self._wiki.replicas % 3 + 1, wait_s=45)],
            "drain": [Step("drain", node="@wiki", wait_s=45), Step("activate", node="@drained")],
            "reboot": [Step("power-cut", node="@wiki", number=20, wait_s=70)],
            "no leader": [Step("unplug", node="@managers", number=180, wait_s=45)],
        }
        choice = self._rng.choice([*events, "edit another service"])
        if choice in events:
            return events[choice]
        self._indexer = replace(self._indexer, release=self._indexer.release + 1)
        return [self._deploy()]

    def _release(self, **changes) -> Step:
        self._wiki = replace(self._wiki, release=self._wiki.release + 1, **changes)
        if self._rng.random() < 0.5:
            self._indexer = replace(self._indexer, release=self._indexer.release + 1)
        return self._deploy()

    def _deploy(self) -> Step:
        others = (one.repaired for one in self._last.file.services)
        file = replace(self._last.file, services=(*others, self._wiki, self._indexer))
        client = "member" if self._last.client == "member" else ""
        return Step("deploy", file=file, client=client, wait_s=45)
