"""Real daemons: the metric history survives a restart, and an election after the leader's death."""

import time

import pytest

from swarmpy import SyncClient
from swarmpy.manager.metric_history.periods import DAY_MS, HOUR_MS
from tests.e2e.cluster import until
from tests.e2e.loopback import LoopbackSwarm
from tests.manager.metric_history.month import write_month

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]


def history(swarm: LoopbackSwarm, number: int, **request):
    with SyncClient.connect(swarm.host(number)) as client:
        return client.metric_history(service="shop_web", **request)


def files(swarm: LoopbackSwarm, number: int) -> set[str]:
    return {path.name for path in swarm.dir(number).glob("metric-history/*.v1")}


def test_the_history_survives_a_restart_and_the_death_of_the_leader(swarm: LoopbackSwarm) -> None:
    swarm.init(1)
    swarm.deploy(1, "canary")
    until(lambda: len(files(swarm, 1)) >= 2, 60, "two samples are written")
    before = history(swarm, 1)
    [series] = before.series
    swarm.kill(1)
    now_ms = time.time_ns() // 1_000_000
    write_month(swarm.dir(1) / "generated", now_ms - 3 * HOUR_MS, [series.service_id], [])
    for path in swarm.dir(1).glob("generated/7200000-*"):
        path.rename(swarm.dir(1) / "metric-history" / path.name)
    swarm.start(1)
    swarm.until_responsive(1)
    written_ms = before.at_ms[:2]
    assert history(swarm, 1).at_ms[:2] == written_ms
    month = {"since_ms": now_ms - 30 * DAY_MS, "until_ms": now_ms - DAY_MS}
    expected = history(swarm, 1, **month)
    assert len(expected.peaks[0].memory_bytes) > 300

    started_ms = time.time_ns() // 1_000_000
    until(lambda: history(swarm, 1).at_ms[-1] > started_ms, 60, "sampling has resumed")
    swarm.join(2, "manager")
    swarm.join(3, "manager")
    swarm.until_ready(1, managers=3, nodes=3)
    stored = files(swarm, 1)
    until(
        lambda: stored & files(swarm, 1) <= files(swarm, 2) & files(swarm, 3),
        150,
        "the new managers have copied every file that the leader still has",
    )
    swarm.kill(1)
    died_ms = time.time_ns() // 1_000_000
    swarm.until_responsive(2)
    assert history(swarm, 2, **month) == expected
    assert history(swarm, 2).at_ms[:2] == written_ms
    until(lambda: history(swarm, 2).at_ms[-1] > died_ms, 90, "the new leader adds samples")
    table = swarm.swarmpy(3, "top", "service", "shop_web", "--since", "720h").stdout
    assert len(table.splitlines()) > 300
