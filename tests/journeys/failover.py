"""The event in which the database's host is lost, and its standby takes over."""

import time
from datetime import datetime

from tests.e2e.cluster import until
from tests.e2e.standby.test_auto_failover import Site as Standby
from tests.journeys.journey import RECOVERY_S, Edit
from tests.journeys.sites import WAIT_S, SwarmSite

APP_ON_FIRST_HOST: Edit = (
    "compose.yaml",
    "  build: ./app\n",
    "  build: ./app\n  deploy: {placement: {constraints: [node.hostname == h1]}}\n",
)
"""The clients of the database must outlive its host."""
STANDBY = "{every: 5s, failover: auto, failover_after: 30s, pool_size: 512m}"
RECONNECT_S = 10


def lose_database_host(site: SwarmSite) -> None:
    site.edit("compose.yaml", "  data:\n", f"  data:\n    x-swarmpy: {{standby: {STANDBY}}}\n")
    site.deploy()
    standby = Standby(site.cluster)
    standby.pair()
    site.swarmpy("volume", "failover", "shop_data")  # away from the first host
    source, _ = standby.pair()
    assert source != site.host
    until(lambda: site.client.sample().serves, WAIT_S, "the pool is connected to the other host")

    site.power_off(source)
    lost_s = time.time()

    def ready_s() -> float:
        tasks = site.cluster.json(site.host, "service", "ps", "shop_db")
        return max(int(task["status"].get("started_at_ms", 0)) for task in tasks) / 1000

    until(lambda: ready_s() > lost_s, WAIT_S, "the standby's database is ready")
    until(lambda: site.client.sample().serves, RECOVERY_S, "the site serves")
    site.record.restores.append((int(standby.volume()["move"]["snapshot_at_ms"]) / 1000, lost_s))

    requests = list(site.client.requests)
    last_failure = max(index for index, request in enumerate(requests) if request.error)
    first = requests[last_failure + 1]
    started_s = datetime.fromisoformat(first.page.started.partition("db ")[2]).timestamp()
    delay_s = first.ended_s - ready_s()
    site.note(
        f"the site serves {delay_s:.1f} s after the database is ready, "
        f"{first.ended_s - started_s:.1f} s after it started "
        f"and {first.ended_s - lost_s:.1f} s after the loss"
    )
    assert delay_s < RECONNECT_S
