"""Three managers behind HAProxy lose no acknowledged write and run nothing twice in short cuts."""

import contextlib
import time

import pytest

from swarmpy.core.orchestrator.rebalance import STABLE_AFTER_MS
from tests.e2e.cluster import until
from tests.e2e.data.balanced_shop import (
    HEALTH_PATH,
    Visitors,
    container_runs,
    double_runs,
    haproxy,
    http_status,
    shop_services,
)
from tests.e2e.data.site import IMAGE, WAIT_S, Site, at, service
from tests.e2e.postgres_image import import_postgres

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1200)]


@pytest.fixture
def site(make_hosts, tmp_path_factory):
    site = Site(make_hosts(3), tmp_path_factory.mktemp("workstation"))
    import_postgres(site.hosts, site.hosts[0].root)
    site.start("manager", "manager")
    return site


@contextlib.contextmanager
def open_shop(site, **services):
    site.write("shop", shop_services(site.hosts[0]) | services, {"data": {}})
    site.deploy("shop")
    with haproxy(site), Visitors(site).ordering() as visitors:
        yield visitors


def background_services(host):
    """Return services that start on this host. `control` shows that a double run is detected."""
    near = {"placement": {"prefer": [{"constraint": at(host), "weight": 100}]}}
    return {
        "scheduler": service(labels={"role": "scheduler"}) | {"x-swarmpy": near},
        "control": service(labels={"role": "control"})
        | {"x-swarmpy": near | {"wait_for_node": "0s"}},
        "report": {
            "image": IMAGE,
            "command": ["sleep", "40"],
            "labels": {"role": "report"},
            "x-cron": {"schedule": "@every 5s", "concurrency": "forbid", "successful_history": 50},
            "x-swarmpy": near,
        },
    }


@contextlib.contextmanager
def unplugged(_site, host):
    host.unplug()
    try:
        yield
    finally:
        host.plug()


@contextlib.contextmanager
def partitioned(site, host):
    """Cut a host off from the other nodes. The load balancer still reaches it."""
    peers = ",".join(one.address for one in site.hosts if one != host)
    rules = (("PREROUTING", "-s", peers), ("POSTROUTING", "-d", peers))
    for rule in rules:
        host.exec("iptables", "-t", "mangle", "-I", *rule, "-j", "DROP")
    try:
        yield
    finally:
        for rule in rules:
            host.exec("iptables", "-t", "mangle", "-D", *rule, "-j", "DROP")


def until_fresh_report(site, host):
    def is_fresh():
        runs = container_runs(site.hosts, "report")
        return runs and runs[-1].host == host.name and time.time() - runs[-1].started_s < 20

    until(is_fresh, WAIT_S, f"a run has just started on {host.name}")


def check_recovery(site, visitors):
    site.until_ready()
    until(lambda: len(site.containers("shop_web")) == 3, WAIT_S, "replaced replicas have stopped")
    visitors.until_served()
    visitors.check_writes()
    assert len(container_runs(site.hosts, "scheduler")) == 1
    assert double_runs(site.hosts, "report") == []


def test_cuts_of_10_and_30_s_lose_no_write_and_start_nothing_twice(site):
    database_host, host, _ = site.hosts
    with open_shop(site, **background_services(host)) as visitors:
        assert site.host_of("shop_scheduler") == host
        database = site.containers("shop_db")

        # The first cut takes the host's web replica away, so it has no backend in the last one.
        for cut, seconds in ((unplugged, 30), (unplugged, 10), (partitioned, 30)):
            until_fresh_report(site, host)
            with cut(site, host):
                time.sleep(seconds)
                if seconds == 30:
                    assert set(visitors.results_since(time.monotonic() - 5)) == {True}
                if cut is partitioned:
                    assert http_status(host.address, HEALTH_PATH) == "503"
            check_recovery(site, visitors)
        assert double_runs(site.hosts, "control")

        for seconds in (10, 30):
            with unplugged(site, database_host):
                time.sleep(seconds)
            check_recovery(site, visitors)
        assert site.containers("shop_db") == database


def test_replicas_spread_again_without_a_failed_request(site):
    host = site.hosts[1]

    def web_hosts():
        return sorted(one.name for one in site.containers("shop_web").values())

    with open_shop(site) as visitors:
        assert web_hosts() == ["h1", "h2", "h3"]
        with unplugged(site, host):
            until(lambda: len(web_hosts()) == 4, WAIT_S, "its replica is replaced")
        until(lambda: host.name not in web_hosts(), WAIT_S, "the old replica has stopped")
        time.sleep(STABLE_AFTER_MS / 1000 - 30)
        since_s = time.monotonic()
        assert host.name not in web_hosts()
        until(lambda: web_hosts() == ["h1", "h2", "h3"], WAIT_S, "the replicas are spread")
        visitors.until_served()
        assert all(visitors.results_since(since_s))
        visitors.check_writes()
