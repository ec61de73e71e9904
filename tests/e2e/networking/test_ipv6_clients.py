"""A rule that trusts private addresses does not admit an IPv6 client of a published port."""

from ipaddress import ip_address

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import FABRIC, run

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(300)]

STACK = r"""
services:
  who:
    image: swarmpy/hello:1
    entrypoint: ["sh", "-c"]
    command:
      - |
        mkdir -p /tmp/www/cgi-bin
        printf '#!/bin/sh\necho\necho $$REMOTE_ADDR\n' >/tmp/www/cgi-bin/who
        chmod +x /tmp/www/cgi-bin/who
        exec httpd -f -p 0.0.0.0:80 -h /tmp/www
    ports: ["8080:80"]
    deploy: {placement: {constraints: [node.hostname == h1]}}
"""


def test_an_ipv6_client_has_no_private_address_through_any_node(make_hosts, tmp_path):
    cluster = Cluster(make_hosts(2))
    first, second = cluster.hosts
    cluster.init(first, "--hostname", "h1")
    cluster.join(second, "worker", "--hostname", "h2")
    (tmp_path / "stack.yaml").write_text(STACK)
    cluster.swarmpy(first, "stack", "deploy", "-c", str(tmp_path / "stack.yaml"), "t")
    run("ip", "-n", FABRIC, "addr", "add", "fd99::99/64", "dev", "br0", "nodad")
    outside = ("nsenter", f"--net=/run/netns/{FABRIC}", "curl", "-gsf", "-m", "2")
    for number, host in enumerate(cluster.hosts, 1):
        host.exec("ip", "addr", "add", f"fd99::{number}/64", "dev", "eth0", "nodad")
        url = f"http://[fd99::{number}]:8080/cgi-bin/who"
        until(lambda: run(*outside, url, check=False), 60, url)  # noqa: B023
        assert not ip_address(run(*outside, url).strip()).is_private, host.name
