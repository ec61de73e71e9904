"""PostgreSQL keeps every acknowledged row, however its data is mounted.

All databases start on one of two workers, so the scheduler would prefer the other one.
The rename is the last step, because its remedy ends anonymous volumes.
"""

import contextlib
import re
import time

import pytest

from tests.e2e.cluster import until
from tests.e2e.data.databases import ANONYMOUS, check_rows, for_all, prepare_databases
from tests.e2e.data.site import WAIT_S, Site, has_volume

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1800)]

REPLACEMENT_S = 30
"""A task that does not wait for its node would have been replaced within this time."""


@pytest.fixture
def site(make_hosts, tmp_path_factory):
    site = Site(make_hosts(3), tmp_path_factory.mktemp("workstation"))
    site.start("worker", "worker")
    return site


@pytest.fixture
def databases(site):
    databases = prepare_databases(site)
    site.set_availability(site.hosts[2], "pause")
    for_all(databases, lambda one: one.deploy())
    site.set_availability(site.hosts[2], "active")
    with contextlib.ExitStack() as stack:
        for one in databases:
            stack.enter_context(one.writing())
        check_rows(databases, "after the first deployment")
        yield databases


@contextlib.contextmanager
def restarting_in_place(site, databases, step):
    """Check that the block replaces each container on its node, and loses no row."""
    before = {one: site.containers(one.service) for one in databases}
    yield
    for one, old in before.items():
        site.until_replaced(one.service, old)
        assert [site.host_of(one.service)] == list(old.values()), one.service
    check_rows(databases, step)


def remove_and_deploy(site, databases):
    with restarting_in_place(site, databases, "after stack rm"):
        site.swarmpy("stack", "rm", *(one.stack for one in databases))
        assert [one.service for one in databases if site.containers(one.service)] == []
        for_all(databases, lambda one: one.deploy())


def crash(site, databases):
    before = {one: site.containers(one.service) for one in databases}
    for old in before.values():
        [(container, host)] = old.items()
        host.docker("kill", container)
    for one, old in before.items():
        site.until_reused(one.service, old)
    check_rows(databases, "after a crash")


def deploy_a_new_revision(site, databases):
    with restarting_in_place(site, databases, "after a deployment"):
        for one in databases:
            one.revision += 1
        for_all(databases, lambda one: one.deploy())


def power_the_node_off_and_on(site, databases):
    _, home, _ = site.hosts
    before = {one: site.containers(one.service) for one in databases}
    home.power_off()
    try:
        until(
            lambda: all(one.service in site.status() for one in databases),
            WAIT_S,
            "status names every database",
        )
        time.sleep(REPLACEMENT_S)
        assert [one.service for one in databases if site.containers(one.service)] == []
    finally:
        site.boot(home)
    site.until_ready()
    for one, old in before.items():
        site.until_reused(one.service, old)
    check_rows(databases, "after the node has returned")
    site.swarmpy("status")


def drain_the_node(site, databases):
    _, home, other = site.hosts
    moving = [one for one in databases if one.stack in {"named", "relative", *ANONYMOUS}]
    waiting = [one for one in databases if one not in moving]
    sources = [site.engine_volume(one.service) for one in moving if one.stack != "relative"]
    with restarting_in_place(site, waiting, "after a drain"):
        site.swarmpy("node", "drain", "--force", home.name)
        try:
            until(lambda: not home.docker("ps", "-q"), WAIT_S, "the node is empty")
            check_rows(moving, "after a move")
            assert {site.host_of(one.service) for one in moving} == {other}
            until(
                lambda: not any(has_volume(home, name) for name in sources),
                WAIT_S,
                "the source copies are removed",
            )
            assert [one.service for one in waiting if site.containers(one.service)] == []
        finally:
            site.set_availability(home, "active")


def rename_the_services(site, databases):
    def rename(one):
        old, one.name = one.service, "postgres"
        if one.stack in ANONYMOUS:
            one.write_file()
            plan = site.plan(one.stack)
            assert f"if {one.service} replaces {old}, /data starts empty" in plan
            [name] = re.findall(r"mount a volume with `external: true` and `name: (\S+)`", plan)
            one.mounts, one.volumes = ["data:/data"], {"data": {"external": True, "name": name}}
        assert "starts empty" not in one.deploy()
        assert site.containers(old) == {}

    with restarting_in_place(site, databases, "after a rename"):
        for_all(databases, rename)
    site.swarmpy("status")


def test_no_acknowledged_row_is_lost(site, databases):
    crash(site, databases)
    deploy_a_new_revision(site, databases)
    remove_and_deploy(site, databases)
    power_the_node_off_and_on(site, databases)
    drain_the_node(site, databases)
    remove_and_deploy(site, databases)
    rename_the_services(site, databases)
