"""The events of the applications' journeys."""

import contextlib
import os
import signal
import time
from collections.abc import Callable, Iterator

from tests.e2e.cluster import until
from tests.journeys import small_disk
from tests.journeys.journey import Edit
from tests.journeys.sites import STATUS_S, WAIT_S, ComposeSite, Site, SwarmSite

Event = Callable[[Site], None]

TABLES = {f"imported_{number}" for number in range(1, 11)}
REPLACE_AFTER_S = 120
REPLACE_WITH_DATA_AFTER_S = 600
BASELINE_S = 60
"""Enough traffic for a verdict on the next release's responses."""


def release(*edits: Edit, code: int = 0) -> Event:
    def event(site: Site) -> None:
        for edit in edits:
            site.edit(*edit)
        site.deploy(code=code)

    return event


# Slow starts


def deploy_with_long_import(site: Site) -> None:
    """Both commands fail. Only Compose needs another one to start the dependents."""
    site.deploy(code=4, compose_code=1)
    _wait_for_health(site, "db", "healthy")
    if isinstance(site, ComposeSite):
        site.deploy()


def expect_every_table(*list_command: str) -> Event:
    def event(site: Site) -> None:
        found = TABLES.intersection(site.exec("db", *list_command).split())
        assert found == TABLES, f"{type(site).__name__} has {len(found)} of {len(TABLES)} tables"

    return event


def crash_with_long_recovery(script: str) -> Event:
    """`script` runs in the database's container, and makes its next start slow."""

    def event(site: Site) -> None:
        site.exec("db", "sh", "-ec", script)
        site.kill_container("db")
        _wait_for_health(site, "db", "unhealthy")
        with _without_restart(site, "db"):
            _wait_for_health(site, "db", "healthy")

    return event


def release_that_migrates(duration_s: float, *edits: Edit) -> Event:
    def event(site: Site) -> None:
        time.sleep(BASELINE_S)
        release(*edits)(site)
        ends_s = time.monotonic() + duration_s
        site.expect_status("MayBeMigrating")
        with _without_restart(site, "web"):
            time.sleep(max(0, ends_s - time.monotonic()))

    return event


def release_with_migration_file(file: str, duration_s: float, *edits: Edit) -> Event:
    """`file` is in the project with the suffix .next, and takes `duration_s` to apply."""

    def event(site: Site) -> None:
        (site.project / f"{file}.next").rename(site.project / file)
        began_s = time.monotonic()
        release(*edits)(site)
        _wait_for_health(site, "web", "healthy")
        assert time.monotonic() - began_s > duration_s, "the migration has not run"

    return event


# Failing checks


def deploy_with_wrong_check(site: Site) -> None:
    site.deploy(code=4)


def stay_unhealthy(service: str, duration_s: float) -> Event:
    def event(site: Site) -> None:
        _wait_for_health(site, service, "unhealthy")
        with _without_restart(site, service):
            time.sleep(duration_s)

    return event


def hang_web(replace_after_s: float) -> Event:
    """Stop every process of the web server. Its port stays open."""

    def event(site: Site) -> None:
        site.note("SIGSTOP to web")
        for _ in range(2):  # a process may fork during the first pass
            for pid in site.host.docker("top", site.container("web"), "-o", "pid").split()[1:]:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGSTOP)
        _wait_for_health(site, "web", "unhealthy")
        if isinstance(site, SwarmSite):
            if replace_after_s > STATUS_S:
                site.expect_status("Unhealthy")
            time.sleep(replace_after_s)

    return event


def release_that_is_never_healthy(*edits: Edit) -> Event:
    """The rollback must not wait as the replacement of an unhealthy task does."""

    def event(site: Site) -> None:
        for edit in edits:
            site.edit(*edit)
        began_s = time.monotonic()
        site.deploy(code=4)
        if isinstance(site, SwarmSite):
            _wait_for_health(site, "web", "healthy")
            assert time.monotonic() - began_s < REPLACE_AFTER_S, "the rollback was delayed"

    return event


# A full disk


def fill_disk(duration_s: float) -> Event:
    """The engine cannot run any check, so it reports both services as unhealthy."""

    def event(site: Site) -> None:
        with _without_restart(site, "web"), _without_restart(site, "db"):
            with _full_disk(site):
                for service in ("web", "db"):
                    _wait_for_health(site, service, "unhealthy")
                time.sleep(duration_s)
            for service in ("web", "db"):
                _wait_for_health(site, service, "healthy")

    return event


def crash_on_full_disk(site: Site) -> None:
    """The engine cannot record the exit, and keeps listing the container as running."""
    with _full_disk(site):
        site.kill_container("db")
        site.expect_status("DiskFull")
        time.sleep(50)  # several starts fail meanwhile


@contextlib.contextmanager
def _full_disk(site: Site) -> Iterator[None]:
    """No database can store an order meanwhile, so the client only reads."""
    with site.client.only_reading(), small_disk.filled(site.host):
        site.note("the disk is full")
        yield
    site.note("the disk has space")


@contextlib.contextmanager
def _without_restart(site: Site, service: str) -> Iterator[None]:
    started = site.inspect(service, ".State.StartedAt")
    yield
    assert site.inspect(service, ".State.StartedAt") == started, f"{service} was restarted"


def _wait_for_health(site: Site, service: str, health: str) -> None:
    """Inspect the containers, because the engine's list does not change on a full disk."""

    def has_health() -> bool:
        # A container that has crashed is "running" and "unhealthy" until the engine restarts it.
        template = (
            "{{if and .State.Running (not .State.Restarting)}}{{.State.Health.Status}}{{end}}"
        )
        found = site.host.docker("inspect", "-f", template, *site.containers(service), check=False)
        return health in found.split()

    until(has_health, WAIT_S, f"{service} is {health} on the {type(site).__name__}")
    site.note(f"{service} is {health}")
