"""`swarmpy machine reboot` under the real systemd, with the journeys' application under load."""

import contextlib
import itertools
import json
import shutil
import time
from dataclasses import dataclass

import pytest

from tests.e2e.cluster import until
from tests.e2e.hosts import run
from tests.e2e.kubernetes.real_clients import tool
from tests.e2e.remote.systemd_hosts import systemd_hosts
from tests.journeys.client import Client
from tests.journeys.journey import ROUTE
from tests.journeys.sites import INGRESS_PORT, PROJECT, PUBLISHED_PORT, WAIT_S
from tests.journeys.test_journeys import engine_data  # noqa: F401
from tests.support.buildx import buildx_config

pytestmark = [pytest.mark.hosts, pytest.mark.long, pytest.mark.timeout(1200)]

STANDBY = "\n    x-swarmpy: {standby: {every: 5s, pool_size: 512m}}\n"
POOL_SIZE = 4
"""The application's open connections to its database."""


@contextlib.contextmanager
def shop(count, directory, images):
    """Yield the hosts, and a client for each.

    With several hosts, the volumes have standbys, and the clients use the ingress. A connection to
    the published port would end when nginx moves, and these clients retry nothing.
    """
    with systemd_hosts(count, directory, images) as site, contextlib.ExitStack() as stack:
        file = shutil.copytree(PROJECT, directory / "shop") / "compose.yaml"
        for name in ("data", "uploads") if count > 1 else ():
            file.write_text(file.read_text().replace(f"  {name}:\n", f"  {name}:{STANDBY}"))
        port = INGRESS_PORT if count > 1 else PUBLISHED_PORT
        if port == INGRESS_PORT:
            file.write_text(file.read_text().replace(*ROUTE[1:]))
        for box in site.boxes.values():
            box.run("rm", "-rf", str(file.parent))  # from its overlay: only the client has it
        site.create_swarm()
        first = site.boxes["h1"]
        init = run("pgrep", "-P", (first.directory / "unshare.pid").read_text().strip()).strip()
        (directory / "bin/docker").symlink_to(shutil.which(tool("SWARMPY_TEST_DOCKER_CLI")))
        engine = f"unix:///proc/{init}/root/run/docker.sock"
        builder = {"DOCKER_HOST": engine, "DOCKER_CONFIG": buildx_config(directory)}
        site.swarmpy("stack", "deploy", "-c", str(file), "shop", **builder)

        def has_standbys():
            rows = (first.json("volume", "inspect", f"shop_{one}") for one in ("data", "uploads"))
            return all("taken_at_ms" in json.dumps(row) for row in rows)

        until(lambda: count == 1 or has_standbys(), WAIT_S, "the standbys have copies")
        timeout_s = 60 if count > 1 else 3  # a long one would hide the end of the outage
        clients = {one: Client(site.address(one), port, timeout_s) for one in site.boxes}
        for client in clients.values():
            stack.enter_context(client.running())
            until(lambda client=client: client.sample().serves, WAIT_S, "the site serves")
            client.requests.clear()
        try:
            yield site, clients
        finally:
            for name, client in clients.items():
                journal = site.boxes[name].run("journalctl", "-o", "short-unix", code=None).stdout
                (directory / f"{name}.log").write_text(journal)
                for error, group in itertools.groupby(client.requests, lambda one: one.error):
                    part = list(group)
                    slowest_s = max(one.ended_s - one.began_s for one in part)
                    print(
                        f"{name} {part[0].began_s:.1f} to {part[-1].ended_s:.1f}: {len(part)} "
                        f"requests, slowest {slowest_s:.1f} s: {error or 'served'}"
                    )


@dataclass(frozen=True)
class Boot:
    """The times of a host's only reboot."""

    began_s: float
    node_stopped_s: float
    engine_started_s: float

    @classmethod
    def of(cls, box):
        def last(unit, job):
            lines = box.run("journalctl", "-qo", "short-unix", f"UNIT={unit}", f"JOB_TYPE={job}")
            return float(lines.stdout.splitlines()[-1].split()[0])

        assert len(box.run("journalctl", "-q", "--list-boots").stdout.splitlines()) == 2
        stops = last("multi-user.target", "stop"), last("swarmpy.service", "stop")
        return cls(*stops, last("docker.service", "start"))


def check_orders(site, clients):
    for client in clients.values():
        until(lambda client=client: client.sample().serves, WAIT_S, "the site serves")
        placed = {one.order for one in client.requests if one.order and not one.error}
        stored = client.call("GET", "/orders")
        assert placed <= stored["rows"].keys() & stored["uploads"].keys()
    assert "reboot" not in site.swarmpy("status")


def test_three_hosts_reboot_without_losing_a_row_or_a_request(tmp_path, engine_data):  # noqa: F811
    with shop(3, tmp_path, engine_data) as (site, clients):
        began_s = time.time()
        print(site.swarmpy("machine", "reboot", "--all", "--timeout=3m"))
        print(f"the command took {time.time() - began_s:.0f} s")
        check_orders(site, clients)
        failed, databases = [], set()
        for name, client in clients.items():
            boot, served = Boot.of(site.boxes[name]), [x for x in client.requests if x.page]
            up_s = min(one.ended_s for one in served if one.ended_s > boot.engine_started_s)
            print(name, boot, f"serves {up_s - boot.engine_started_s:.1f} s after its engine")
            while_up = (x for x in client.requests if x.ended_s < boot.began_s or x.began_s > up_s)
            failed += (one.error for one in while_up if one.error)
            databases.update(one.page.started.partition("db ")[2] for one in served)
        total, handovers = sum(len(one.requests) for one in clients.values()), len(databases) - 1
        print(f"{len(failed)} of {total} requests failed in {handovers} handovers of the database")
        assert set(failed) <= {"HTTPException(500)"}
        assert len(failed) <= POOL_SIZE * handovers


def test_one_host_serves_again_with_every_row(tmp_path, engine_data):  # noqa: F811
    with shop(1, tmp_path, engine_data) as (site, clients):
        assert "needs no reboot" in site.swarmpy("machine", "reboot", "--all", "--if-required")
        site.boxes["h1"].run("touch", "/run/reboot-required")
        assert "--yes" in site.swarmpy("machine", "reboot", "--all", code=1)
        print(site.swarmpy("machine", "reboot", "h1", "--if-required", "--yes", "--timeout=3m"))
        check_orders(site, clients)
        boot, requests = Boot.of(site.boxes["h1"]), clients["h1"].requests
        ends_s = [one.ended_s for one in requests if one.page]
        outage_s = max(after - before for before, after in itertools.pairwise(ends_s))
        boot_s = boot.engine_started_s - boot.node_stopped_s
        print(boot, f"the outage took {outage_s:.1f} s, and the boot {boot_s:.1f} s")
