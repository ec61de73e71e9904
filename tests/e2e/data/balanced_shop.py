"""A site on PostgreSQL behind HAProxy, its visitors, and the checks of their writes."""

import contextlib
import itertools
import json
import math
import os
import shutil
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from typing import NamedTuple

import pytest

from tests.e2e.cluster import until
from tests.e2e.data.site import WAIT_S, at
from tests.e2e.hosts import FABRIC_FILE, NET, run

IN_FABRIC = ("nsenter", f"--net={FABRIC_FILE}")
BALANCER = f"{NET}.1:8000"
HEALTH_PATH = "/.well-known/swarmpy/health"
HAPROXY = f"""\
global
    maxconn 100
listen http
    mode tcp
    bind {BALANCER}
    timeout connect 2s
    timeout client 30s
    timeout server 30s
    option httpchk GET {HEALTH_PATH}
    default-server check inter 2s fall 2
"""
WEB = r"""
busybox mkdir -p /data/cgi-bin
busybox cat >/data/cgi-bin/order <<'END'
#!/bin/sh
status='200 OK'
psql -Xq 'host=db user=postgres connect_timeout=3' \
    -c "insert into orders values ($QUERY_STRING)" || status='500 Error'
printf 'HTTP/1.0 %s\r\nContent-Length: 0\r\n\r\n' "$status"
END
busybox chmod +x /data/cgi-bin/order
exec busybox httpd -f -p 8000 -h /data
"""


class Order(NamedTuple):
    number: int
    sent_s: float
    is_acknowledged: bool


def shop_services(database_host):
    return {
        "db": {
            "image": "postgres:test",
            "restart": "always",
            "volumes": ["data:/data"],
            "healthcheck": {"test": ["CMD", "pg_isready", "-h", "127.0.0.1"], "interval": "10s"},
            "deploy": {"placement": {"constraints": [at(database_host)]}},
        },
        "web": {
            "image": "postgres:test",
            "restart": "always",
            "command": ["sh", "-c", WEB.replace("$", "$$")],
            "stop_grace_period": "1s",
            "deploy": {"replicas": 3},
            "x-swarmpy": {"ingress": {"host": "shop.example", "port": 8000}},
        },
    }


def http_status(address, path):
    """Return the status that a client outside the swarm gets, or "000" without a response."""
    curl = ("curl", "-s", "--noproxy", "*", "--max-time", "5", "-H", "Host: shop.example")
    output = ("-o", os.devnull, "-w", "%{http_code}")
    return run(*IN_FABRIC, *curl, *output, f"http://{address}{path}", check=False)


@contextlib.contextmanager
def haproxy(site):
    """Run HAProxy with the health check of docs/guides/ingress-failover.md."""
    program = shutil.which("haproxy", path=f"{os.environ['PATH']}:/usr/sbin")
    if program is None:
        pytest.skip("HAProxy is not installed: run scripts/test --ci as root")
    config = site.directory / "haproxy.cfg"
    servers = (f"    server {host.name} {host.address}:80\n" for host in site.hosts)
    config.write_text(HAPROXY + "".join(servers))
    with subprocess.Popen([*IN_FABRIC, program, "-db", "-f", str(config)]) as process:
        try:
            yield
        finally:
            process.terminate()


class Visitors:
    """Each request inserts a row, and is acknowledged with 200 after the commit."""

    def __init__(self, site):
        self._site = site
        self._orders: list[Order] = []

    def _query(self, sql):
        return self._site.shell("shop_db", f"psql -XqAt -h 127.0.0.1 -U postgres -c '{sql}'")

    @contextlib.contextmanager
    def ordering(self):
        self._query("create table orders (number integer)")
        done = threading.Event()

        def order():
            while not done.wait(0.25):
                number, sent_s = len(self._orders), time.monotonic()
                status = http_status(BALANCER, f"/cgi-bin/order?{number}")
                self._orders.append(Order(number, sent_s, status == "200"))

        with ThreadPoolExecutor() as pool:
            client = pool.submit(order)
            try:
                self.until_served()
                yield self
            finally:
                done.set()
            client.result()

    def results_since(self, since_s):
        return [one.is_acknowledged for one in self._orders if one.sent_s >= since_s]

    def until_served(self):
        """Wait for enough successes in a row to cover each pair of host and replica."""
        since_s = time.monotonic()
        until(lambda: sum(self.results_since(since_s)[-12:]) == 12, WAIT_S, "the site serves")

    def check_writes(self):
        acknowledged = {one.number for one in self._orders if one.is_acknowledged}
        stored = set(map(int, self._query("select number from orders")))
        print(f"{len(acknowledged)} of {len(self._orders)} orders were acknowledged")
        assert acknowledged - stored == set()


class ContainerRun(NamedTuple):
    started_s: float
    ended_s: float
    host: str


def container_runs(hosts, role):
    """Return when the containers with the label `role` ran, as their engines have recorded it."""
    found = []
    for host in hosts:
        for container in host.docker("ps", "-aq", "--filter", f"label=role={role}").split():
            state = json.loads(host.docker("inspect", "--format", "{{json .State}}", container))
            if state["Status"] != "created":
                ended_s = math.inf if state["Running"] else _seconds(state["FinishedAt"])
                found.append(ContainerRun(_seconds(state["StartedAt"]), ended_s, host.name))
    return sorted(found)


def double_runs(hosts, role):
    pairs = itertools.combinations(container_runs(hosts, role), 2)
    return [(first, second) for first, second in pairs if second.started_s < first.ended_s]


def _seconds(timestamp):
    return datetime.fromisoformat(timestamp).timestamp()
