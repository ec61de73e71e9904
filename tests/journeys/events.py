"""The events of the journeys. One that takes a `Site` runs under both SwarmPy and Compose."""

import signal
import time
from collections.abc import Callable

from tests.e2e.cluster import until
from tests.journeys.journey import Edit
from tests.journeys.sites import WAIT_S, ComposeSite, Site, SwarmSite

NEXT_RELEASE: Edit = ("app/settings.py", "RELEASE = 1", "RELEASE = 2")
DAEMON_OUTAGE_S = 45
"""Longer than nginx caches a name and then waits for the resolver."""


def good_release(site: Site) -> None:
    site.edit(*NEXT_RELEASE)
    site.plan_and_deploy()


def unchanged_release(site: Site) -> None:
    site.plan_and_deploy()


def bad_release(
    *edits: Edit, code: int | None = 4, compose_code: int = 0
) -> Callable[[Site], None]:
    def event(site: Site) -> None:
        for edit in edits:
            site.edit(*edit)
        site.deploy(code=code, compose_code=compose_code)
        time.sleep(10)  # other services can still be replaced after the command has failed

    return event


def edit_nginx_config(site: Site) -> None:
    site.edit("nginx/default.conf", "X-Config 1", "X-Config 2")
    site.plan_and_deploy()
    if isinstance(site, ComposeSite):
        site.compose("restart", "nginx")


def break_nginx_config(site: Site) -> None:
    site.edit("nginx/default.conf", "add_header X-Config 1", "add_haeder X-Config 2")
    site.deploy(code=4)
    if isinstance(site, ComposeSite):
        site.compose("restart", "nginx")


def crash(service: str) -> Callable[[Site], None]:
    return lambda site: site.kill_container(service)


def restart_engine(site: Site) -> None:
    site.stop_engine()
    site.expect_status("EngineUnavailable")
    site.start_engine()


def cut_power(site: Site) -> None:
    site.power_off(site.host)
    site.boot()


def reboot(site: Site) -> None:
    site.stop_daemon()
    site.stop_engine()
    cut_power(site)


def reboot_without_quorum(site: Site) -> None:
    for host in site.other_hosts:
        site.power_off(host)
    site.expect_status("NoLeader")
    reboot(site)


def kill_daemon(site: Site) -> None:
    site.stop_daemon(signal.SIGKILL)
    time.sleep(DAEMON_OUTAGE_S)
    site.start_daemon()


def freeze_daemon(site: Site) -> None:
    """The watchdog has to replace it."""
    site.signal_daemon(signal.SIGSTOP)
    time.sleep(DAEMON_OUTAGE_S)


def back_up_and_restore(site: SwarmSite) -> None:
    """Back up both volumes under load, delete all orders, and restore the volumes."""
    volumes = ("shop_data", "shop_uploads")
    repository, password = site.directory / "repository", site.directory / "password"
    repository.mkdir()
    password.write_text("a password for this test")
    site.swarmpy("repository", "add", "main", str(repository), "--password-file", str(password))
    began_s = time.time()
    for volume in volumes:
        site.swarmpy("volume", "backup", volume)
    site.client.call("DELETE", "/orders")
    for volume in volumes:
        site.swarmpy("volume", "restore", volume, "--force")
    site.record.restores.append((began_s, time.time()))


def drain(site: SwarmSite) -> None:
    site.swarmpy("node", "drain", site.host.name)
    until(lambda: not site.host.docker("ps", "-q"), WAIT_S, "the drained node is empty")
