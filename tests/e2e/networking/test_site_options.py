"""Redirects, the maintenance page and the health path on real hosts."""

import os
import signal

from tests.e2e.cluster import Cluster, until

HEALTH = "/.well-known/swarmpy/health"
STACK = """
services:
  web:
    image: swarmpy/hello:1
    stop_grace_period: 1s
    command: sh -c 'echo hello >/tmp/index.html; exec httpd -f -p 8000 -h /tmp'
    deploy: {placement: {constraints: [node.role == manager]}}
    x-swarmpy:
      ingress:
        host: shop.example
        port: 8000
        tls: cluster
        redirect_from: www.shop.example
        maintenance_page: ./down.html
"""


def test_visitors_get_a_redirect_a_maintenance_page_and_a_working_host(make_hosts, tmp_path):
    manager, worker = hosts = make_hosts(2)
    cluster = Cluster(hosts)
    cluster.init(manager)
    cluster.join(worker, "worker")
    (tmp_path / "shop.yaml").write_text(STACK)

    def deploy(page):
        (tmp_path / "down.html").write_text(page)
        cluster.swarmpy(manager, "stack", "deploy", "-c", str(tmp_path / "shop.yaml"), "shop")

    def until_response(text, path="/", name="shop.example", host=worker):
        resolve = f"{name}:443:127.0.0.1"
        curl = ("curl", "-ksim3", "--noproxy", "*", "--resolve", resolve, f"https://{name}{path}")
        until(lambda: text in host.exec(*curl, check=False), 60, f"{path} returns {text[:40]}")

    first_page = "<p>first</p>" * 5000
    deploy(first_page)
    until_response("hello")
    until_response("https://shop.example/a?b=1", "/a?b=1", "www.shop.example")
    cluster.swarmpy(manager, "status")

    worker.unplug()
    until_response("no leader and no reachable task", HEALTH)
    until_response("\nok", HEALTH, host=manager)
    worker.plug()
    until_response("\nok", HEALTH)
    until(lambda: cluster.all_ready(manager), 60, "the worker is back")

    containers = manager.docker("ps", "-q")
    deploy("<p>second</p>")
    assert manager.docker("ps", "-q") == containers
    cluster.swarmpy(manager, "service", "stop", "shop_web")
    until_response("<p>second</p>")
    cluster.swarmpy(manager, "stack", "rollback", "shop")
    cluster.swarmpy(manager, "service", "stop", "shop_web")
    until_response(first_page)
    for pid in cluster.node_pids(worker):
        os.kill(pid, signal.SIGKILL)
    until_response(first_page)
