"""Events in which the site's host restarts while the other manager is off."""

import json
import signal
import time

from tests.e2e.cluster import until
from tests.journeys import events
from tests.journeys.journey import ROUTE, Edit
from tests.journeys.sites import WAIT_S, Site, SwarmSite

FILES_AND_HOOK: tuple[Edit, ...] = (
    ROUTE,
    ("compose.yaml", "/conf.d", "/conf.d:ro"),
    ("compose.yaml", "  web:\n", "  web:\n    pre_stop: [{command: [sh, -c, exit]}]\n"),
)
"""Read-only project files are in memory, and a service with a hook runs as a pod."""
STANDBY = "{every: 5s, failover: manual, pool_size: 512m}"


def restart_daemon(site: Site) -> None:
    for host in site.other_hosts:
        site.power_off(host)
    site.expect_status("NoLeader")
    site.stop_daemon(signal.SIGKILL)
    site.start_daemon()
    time.sleep(25)


def reboot_and_regain_quorum(site: Site) -> None:
    events.reboot_without_quorum(site)
    if not isinstance(site, SwarmSite):
        return
    until(lambda: site.client.sample().serves, WAIT_S, "the site serves without a leader")
    pages = site.client.sample().pages
    [other] = site.other_hosts
    other.reset_kernel_state()
    site.start_engine(other)
    site.cluster.start_node(other, DOCKER_HOST=other.docker_host)
    site.expect_status(None)
    assert site.client.sample().pages == pages, "the leader has restarted a task"


def reboot_with_standby(site: Site) -> None:
    if not isinstance(site, SwarmSite):
        return events.reboot(site)
    site.edit("compose.yaml", "  data:\n", f"  data:\n    x-swarmpy: {{standby: {STANDBY}}}\n")
    site.deploy()
    events.reboot_without_quorum(site)
    state_dir = ("--state-dir", str(site.cluster.state_dir(site.host)))

    def held() -> list[dict]:
        argv = ("status", *state_dir, "--format", "json")
        node = json.loads(site.cluster.swarmpy(site.host, *argv, check=False).stdout)["node"]
        return [one for one in node["conditions"] if one["reason"] == "TasksHeldBack"]

    until(held, WAIT_S, "status names the task that waits")
    [condition] = held()
    site.note(site.cluster.swarmpy(site.host, "status", *state_dir, check=False).stdout)
    assert "shop_db" in condition["message"]
    assert not site.host.docker("ps", "-qf", "label=swarmpy.service=shop_db")
    command = condition["remedy"].partition("run: swarmpy ")[2].split()
    return site.note(site.cluster.swarmpy(site.host, *command).stdout)
