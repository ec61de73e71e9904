"""The journeys of real applications, and small forms of the same incidents for CI."""

from __future__ import annotations

from tests.journeys.applications import events
from tests.journeys.applications.clients import BUSYBOX, RABBITMQ
from tests.journeys.events import crash
from tests.journeys.journey import Edit, Journey, Promise
from tests.journeys.judge import Availability, Outcome

DOWN = Outcome(Availability.DOWN, has_worker=False)
RECOVERS = Outcome(Availability.RECOVERS, has_worker=False)
UNINTERRUPTED = Outcome(Availability.UNINTERRUPTED, has_worker=False)

FILE = "compose.yaml"
DUMP: Edit = (FILE, "/mysql\n", "/mysql\n      - ./dump.sql:/docker-entrypoint-initdb.d/dump.sql\n")
WRONG_DATABASE: Edit = (FILE, "DB_HOST: db", "DB_HOST: 127.0.0.1:9")
NEXT_RELEASE: Edit = (FILE, "RELEASE: 1", "RELEASE: 2")
MISSING_CURL: Edit = (FILE, "wget, -qO-", "curl, -fsS")
MISSING_WGET: Edit = (FILE, "curl, -fsS", "wget, -qO-")

SLOW_WAL_ARCHIVE = """
cd "$PGDATA"
echo "restore_command = 'sleep 10; false'" >>postgresql.conf
echo "hot_standby = off" >>postgresql.conf
touch recovery.signal
"""
"""The recovery asks the archive several times, so it is long on any machine."""


def replace_unhealthy_after(seconds: int) -> Edit:
    """Only the small forms may shorten the wait."""
    return FILE, "&base\n", f"&base\n  x-swarmpy: {{replace_unhealthy: {seconds}s}}\n"


JOURNEYS = [
    Journey(
        "rabbitmq-crash",
        crash("broker"),
        Promise.SERVING | Promise.DATA,
        application=RABBITMQ,
        swarmpy=RECOVERS,
        compose=RECOVERS,
    ),
    # Small forms
    Journey(
        "busybox-crash-on-full-disk",
        events.crash_on_full_disk,
        Promise.SERVING | Promise.DATA,
        application=BUSYBOX,
        swarmpy=RECOVERS,
        compose=DOWN,
        small_disk=True,
        ci=True,
    ),
    Journey(
        "busybox-never-healthy-release",
        events.release_that_is_never_healthy(NEXT_RELEASE, WRONG_DATABASE),
        Promise.DEPLOYMENTS,
        application=BUSYBOX,
        swarmpy=UNINTERRUPTED,
        compose=DOWN,
        cause="shop_web",
        ci=True,
    ),
]
