"""HTTP ingress routes requests on every node and loses none while tasks and nodes change."""

import contextlib
import http.client
import os
import re
import signal
import socket
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen

import psutil
import pytest
from cryptography import x509

from swarmpy.client.sync import SyncClient
from tests.e2e.cluster import until
from tests.e2e.loopback import LoopbackSwarm, loopback_swarm
from tests.ingress.support.certificates import insecure_context
from tests.ingress.support.environments import workers
from tests.ingress.support.harness import read_all
from tests.support.servers.pebble import WITH_PROFILES, is_installed, issuing_root, pebble

HTTP, HTTPS = 8000, 8443
PUBLISHED = 8099
SHOP, NODES = "shop.example", (1, 2, 3)
WEIGHT_SAMPLES = 1000
REQUESTS = 20_000
KEEP_ALIVE_REQUESTS = 1000
"""Number of requests sent by a keep-alive client."""
CLIENTS = 2
"""Number of concurrent clients per node."""
BALANCER = "127.0.0.99"
UNVERIFIED_TLS = insecure_context()
STACK = """
x-task: &task
  image: process
  entrypoint: ["{python}", "-m", "swarmpy.testing.hello"]
x-probes: &probes {{readiness: {{http: ":80/", period: 1s}}}}
services:
  shadow:
    <<: *task
    environment: {{GREETING: shadow}}
    x-swarmpy: {{probes: *probes, ingress: {{host: shop.example, mirror: 5}}}}
  web:
    <<: *task
    environment: {{GREETING: web, VERSION: "{version}"}}
    x-swarmpy: {{probes: *probes, ingress: {{host: shop.example, weight: 90}}}}
    deploy: {{replicas: 3, update_config: {{order: start-first}}}}
  next:
    <<: *task
    environment: {{GREETING: next}}
    x-swarmpy: {{probes: *probes, ingress: {{host: shop.example, weight: 10}}}}
  api:
    <<: *task
    environment: {{GREETING: api}}
    deploy: {{update_config: {{monitor: 1s}}}}
    ports: ["{published}:80", "{published}:80/udp"]
    x-swarmpy:
      ingress:
        - {{host: shop.example, path: /api, tls: cluster}}
        - {{host: staff.example, allow: 192.0.2.9}}
"""
PUBLIC_HOST = "www.example"
PUBLIC = """
services:
  web:
    image: process
    entrypoint: ["{python}", "-m", "swarmpy.testing.hello"]
    x-swarmpy: {{ingress: {{host: www.example, tls: acme}}}}
    deploy: {{update_config: {{monitor: 1s}}}}
"""


def deploy(swarm: LoopbackSwarm, version: int) -> None:
    file = swarm.root / "stack.yaml"
    file.write_text(STACK.format(python=sys.executable, version=version, published=PUBLISHED))
    swarm.swarmpy(1, "stack", "deploy", "-c", str(file), "shop", "--timeout", "90s", timeout_s=100)


@pytest.fixture(scope="module")
def routed() -> Iterator[LoopbackSwarm]:
    """Three nodes with a stack of services behind one host."""
    ports: tuple[str, ...] = ("--http-port", str(HTTP), "--https-port", str(HTTPS))
    ports += ("--proxy-protocol-from", BALANCER)
    with loopback_swarm() as swarm:
        swarm.init(1, *ports)
        swarm.join(2, "worker", *ports)
        swarm.join(3, "worker", *ports)
        swarm.until_ready(1, managers=1, nodes=3)
        deploy(swarm, 1)
        until(
            lambda: all(http_get(swarm, node, "/api")[0] == 301 for node in NODES),
            30,
            f"every node has the routes\n{swarm.log_tail(1)}",
        )
        yield swarm


def http_get(
    swarm: LoopbackSwarm, node: int, path: str = "/", *, host: str = SHOP, tls: bool = False
) -> tuple[int, str]:
    """Return the status and body of a node's response, or (0, error) if there is none."""
    address = swarm.address(node)
    connection = (
        http.client.HTTPSConnection(address, HTTPS, timeout=10, context=UNVERIFIED_TLS)
        if tls
        else http.client.HTTPConnection(address, HTTP, timeout=10)
    )
    with contextlib.closing(connection):
        try:
            connection.request("GET", path, headers={"Host": host})
            response = connection.getresponse()
            return response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return 0, repr(error)


@contextlib.contextmanager
def load(swarm: LoopbackSwarm, *nodes: int) -> Iterator[Counter[str]]:
    """Send requests to these nodes continuously. Count successes, and failures by message."""
    results: Counter[str] = Counter()
    stop = threading.Event()

    def client(node: int) -> None:
        while not stop.is_set():
            status, page = http_get(swarm, node)
            results["answered" if status == 200 else f"{status} {page}"] += 1

    with ThreadPoolExecutor(len(nodes) * CLIENTS) as clients:
        futures = [clients.submit(client, node) for node in nodes * CLIENTS]
        try:
            yield results
        finally:
            stop.set()
        for one in futures:
            one.result()


def test_a_node_listens_on_its_own_address_and_nowhere_else(routed: LoopbackSwarm) -> None:
    daemon, tasks = psutil.Process(routed.pid(1)), routed.task_pids(1)
    processes = [one for one in (daemon, *daemon.children(recursive=True)) if one.pid not in tasks]
    waiting = {psutil.CONN_LISTEN, psutil.CONN_NONE}  # CONN_NONE is for UDP sockets
    found = {
        (sock.laddr.ip.removeprefix("::ffff:"), sock.laddr.port)
        for one in processes
        for sock in one.net_connections("inet")
        if sock.status in waiting
    }
    assert {2377, 2378, 7947, HTTP, HTTPS, PUBLISHED} <= {port for _, port in found}
    assert {address for address, _ in found} == {routed.address(1)}


def test_every_node_routes_by_host_and_path_with_and_without_tls(
    routed: LoopbackSwarm,
) -> None:
    for node in NODES:
        assert http_get(routed, node)[1].startswith(("web", "next"))
        assert http_get(routed, node, "/api/x", tls=True)[1].startswith("api")
        assert http_get(routed, node, host="other.example")[0] == 404
    output = routed.swarmpy(1, "ingress", "explain", f"https://{SHOP}/api").stdout
    assert "route shop_api matches" in output
    assert "certificate for shop.example" in output
    assert "shop_api.1" in output


@pytest.mark.skipif(not is_installed(), reason="needs Debian's package pebble")
def test_an_acme_certificate_is_issued_soon_after_deployment(
    routed: LoopbackSwarm, tmp_path: Path
) -> None:
    ca_file, stack = tmp_path / "ca.pem", tmp_path / "stack.yaml"
    stack.write_text(PUBLIC.format(python=sys.executable))
    with pebble(tmp_path, HTTPS, routed.address(2)) as server:
        ca_file.write_bytes(server.ca_certificates_pem)
        args = ("ingress", "acme", "--directory", server.directory, "--ca-file", str(ca_file))
        routed.swarmpy(1, *args)
        routed.swarmpy(1, "stack", "deploy", "-c", str(stack), "public")
        until(
            lambda: all("Pebble" in issuer(routed, node, PUBLIC_HOST) for node in NODES),
            60,
            f"every node shows the certificate\n{routed.log_tail(1)}",
        )
    first = issuer(routed, 1, PUBLIC_HOST)
    routed.swarmpy(1, "stack", "rm", "public")
    routed.swarmpy(1, "stack", "deploy", "-c", str(stack), "public")
    until(lambda: issuer(routed, 1, PUBLIC_HOST) == first, 60, "it is reused; Pebble has stopped")

    key, key_file = "c2VjcmV0LWhtYWMta2V5LW9mLXRoZS10ZXN0LWFjY291bnQ", tmp_path / "eab.key"
    key_file.write_text(f"{key}\r\n", encoding="utf-8-sig")
    with pebble(tmp_path, HTTPS, routed.address(2), external_accounts={"kid": key}) as server:
        ca_file.write_bytes(server.ca_certificates_pem)
        args = ("ingress", "acme", "--directory", server.directory, "--ca-file", str(ca_file))
        routed.swarmpy(1, *args, "--eab-key-id", "kid", "--eab-hmac-key-file", str(key_file))
        until(lambda: issuer(routed, 1, PUBLIC_HOST) != first, 60, "the new CA has issued one")
    assert "Pebble" in issuer(routed, 1, PUBLIC_HOST)
    assert key not in routed.swarmpy(1, "cluster", "inspect").stdout
    assert all(key not in routed.log_tail(node, 100_000) for node in NODES)
    routed.swarmpy(1, "stack", "rm", "public")


@pytest.mark.skipif(not (is_installed() and WITH_PROFILES.exists()), reason="needs .tools/pebble")
def test_a_site_without_a_domain_gets_https(routed: LoopbackSwarm, tmp_path: Path) -> None:
    ca_file, stack, address = tmp_path / "ca.pem", tmp_path / "stack.yaml", routed.address(2)
    stack.write_text(PUBLIC.format(python=sys.executable).replace(PUBLIC_HOST, address))
    with pebble(tmp_path, HTTPS, profiles={"shortlived": 160 * 3600}) as server:
        ca_file.write_bytes(server.ca_certificates_pem)
        args = ("ingress", "acme", "--directory", server.directory, "--ca-file", str(ca_file))
        routed.swarmpy(1, *args)
        routed.swarmpy(1, "stack", "deploy", "-c", str(stack), "address")
        until(lambda: "Pebble" in issuer(routed, 2, address), 60, routed.log_tail(1))
        ca_file.write_text(issuing_root(tmp_path, server))
    url = f"https://{address}:{HTTPS}/"
    subprocess.run(["curl", "-fsS", "--noproxy", "*", "--cacert", ca_file, url], check=True)
    assert "Certificate" not in routed.swarmpy(1, "status").stdout
    routed.swarmpy(1, "stack", "rm", "address")


def issuer(swarm: LoopbackSwarm, node: int, host: str) -> str:
    """Return the issuer of the certificate that a node presents for a host."""
    with (
        socket.create_connection((swarm.address(node), HTTPS), timeout=10) as plain,
        UNVERIFIED_TLS.wrap_socket(plain, server_hostname=host) as connection,
    ):
        certificate = connection.getpeercert(binary_form=True)
    assert certificate is not None
    return x509.load_der_x509_certificate(certificate).issuer.rfc4514_string()


def test_two_services_share_requests_by_weight(routed: LoopbackSwarm) -> None:
    with ThreadPoolExecutor(8) as clients:
        pages = list(
            clients.map(lambda _: http_get(routed, 2)[1].partition(" ")[0], range(WEIGHT_SAMPLES))
        )
    assert Counter(pages).keys() == {"web", "next"}
    assert abs(pages.count("next") / WEIGHT_SAMPLES - 0.1) <= 0.01


def test_a_mirror_is_listed_and_its_requests_are_counted(routed: LoopbackSwarm) -> None:
    assert not any(http_get(routed, 1)[1].startswith("shadow") for _ in range(100))

    def count_mirrored() -> int:
        with SyncClient.connect(routed.host(1)) as client:
            served = [one for node in client.ingress().nodes for one in node.report.services]
        return sum(one.answers[2] for one in served if one.name == "shop_shadow:80")

    until(lambda: count_mirrored() >= 4, 60, "the mirror's responses are counted")
    assert "mirrors" in routed.swarmpy(1, "ingress", "ls").stdout


@pytest.mark.parametrize(
    ("sender", "named", "status"),
    [(BALANCER, "192.0.2.9", 200), (BALANCER, "192.0.2.8", 403), ("127.0.0.98", "192.0.2.9", 400)],
)
def test_the_proxy_protocol_is_accepted_only_from_trusted_load_balancers(
    sender: str, named: str, status: int, routed: LoopbackSwarm
) -> None:
    with socket.create_connection((routed.address(2), HTTP), 10, (sender, 0)) as sock:
        header = f"PROXY TCP4 {named} 192.0.2.1 5000 80\r\n"
        sock.sendall(f"{header}GET / HTTP/1.0\r\nHost: staff.example\r\n\r\n".encode())
        assert int(read_all(sock).split()[1]) == status


def test_a_node_label_disables_the_router(routed: LoopbackSwarm) -> None:
    routed.swarmpy(1, "node", "update", "n2", "--label-add", "swarmpy.ingress=false")
    until(lambda: not workers(routed.pid(2)), 60, "n2 has no router")
    assert [http_get(routed, node)[0] for node in NODES] == [200, 0, 200]
    routed.swarmpy(1, "node", "update", "n2", "--label-rm", "swarmpy.ingress")
    until(lambda: http_get(routed, 2)[0] == 200, 60, "n2 responds again")


def test_killing_an_ingress_worker_only_resets_its_open_connections(
    routed: LoopbackSwarm,
) -> None:
    with load(routed, 1) as results:
        until(lambda: results["answered"] > 100, 60, "requests are in flight")
        for worker in workers(routed.pid(1)):
            worker.kill()
        before = results["answered"]
        until(lambda: results["answered"] > before + 100, 60, "requests continue")
    del results["answered"]
    assert results.total() <= CLIENTS, results
    assert all("Reset" in why or "Disconnected" in why for why in results), results


@pytest.mark.parametrize("url", [f"http://{SHOP}:{HTTP}/", f"https://{SHOP}:{HTTPS}/api"])
def test_curl_loses_no_request_to_a_worker_that_is_killed(url: str, routed: LoopbackSwarm) -> None:
    """By default, curl retries when a reused connection closes. Source: RFC 9112, 9.3.1."""
    argv = ["curl", "-sk", "--http1.1", "--noproxy", "*", "--connect-to", f"::{routed.address(1)}:"]
    argv += [
        "-w",
        "%{stderr}%{http_code} %{exitcode} %{num_connects}\n",
        f"{url}?[1-{KEEP_ALIVE_REQUESTS}]",
    ]
    doomed = workers(routed.pid(1))
    with Popen(argv, stdout=DEVNULL, stderr=PIPE, text=True) as curl:
        assert curl.stderr is not None
        results = Counter(islice(curl.stderr, 10))
        for worker in doomed:
            worker.kill()
        results.update(curl.stderr)
    assert results == {"200 0 1\n": 2, "200 0 0\n": KEEP_ALIVE_REQUESTS - 2}, (
        "all were answered, on two connections"
    )


CANARY_HOST = "canary.example"
CANARY = """
services:
  web:
    image: process
    entrypoint:
      - "{python}"
      - -c
      - |
        from swarmpy.testing import hello
        if {is_broken}:
            hello.Page.do_GET = lambda page: page.send_error(500)
        hello.main()
    environment: {{VERSION: "{version}"}}
    x-swarmpy:
      probes: {{readiness: {{tcp: 80, period: 1s}}}}
      ingress: {{host: canary.example}}
      update: {{canary: {{percent: 20, for: 10m}}}}
"""


def test_a_failing_canary_is_rolled_back_and_a_good_one_is_promoted(routed: LoopbackSwarm) -> None:
    def deploy_version(version: int, *flags: str, is_broken: bool = False):
        file = routed.root / "canary.yaml"
        file.write_text(CANARY.format(python=sys.executable, version=version, is_broken=is_broken))
        argv = ("stack", "deploy", "-c", str(file), "trial", *flags)
        return routed.swarmpy(1, *argv, code=4 if is_broken else 0, timeout_s=100)

    def versions(count: int) -> Counter[str]:
        responses = [http_get(routed, 2, host=CANARY_HOST) for _ in range(count)]
        return Counter(
            page.split()[-1] if status == 200 else str(status) for status, page in responses
        )

    deploy_version(1)
    until(lambda: versions(1) == {"1": 1}, 30, "the route serves")
    with ThreadPoolExecutor(1) as background:
        deployment = background.submit(deploy_version, 2, is_broken=True)
        until(lambda: versions(5) and deployment.done(), 100, "the deployment ends")
    failed = deployment.result()
    figures = r"canary failed: 5xx responses from new tasks (\d+) of \1 .* old tasks 0 of [1-9]"
    assert re.search(figures, failed.stderr), failed.stderr
    assert "canary at 20%" in failed.stdout
    assert versions(20) == {"1": 20}

    deploy_version(3, "--detach")
    until(lambda: versions(5).keys() == {"1", "3"}, 30, "the canary serves")
    shares = versions(200)
    assert shares.keys() == {"1", "3"}
    assert abs(shares["3"] - 40) <= 4
    routed.swarmpy(1, "service", "promote", "trial_web")
    # The old task serves until the last router has removed it, which can follow the command's end.
    assert versions(20).keys() <= {"1", "3"}
    until(lambda: versions(20) == {"3": 20}, 5, "only the new version serves")
    routed.swarmpy(1, "stack", "rm", "trial")


@pytest.mark.timeout(400)
def test_none_of_20000_requests_is_lost_while_tasks_change_die_and_move(
    routed: LoopbackSwarm,
) -> None:
    with load(routed, *NODES) as results:
        deploy(routed, 2)
        pages = [page for _ in range(50) if (page := http_get(routed, 1)[1]).startswith("web")]
        assert all("version 2" in page for page in pages)
        os.kill(int(pages[0].partition("/")[2].partition(",")[0]), signal.SIGKILL)
        routed.swarmpy(1, "service", "scale", "shop_web=4")
        routed.swarmpy(1, "service", "scale", "shop_web=2")
        routed.swarmpy(1, "node", "update", "n3", "--availability", "drain")
        until(
            lambda: not routed.task_pids(3),
            40,
            f"n3 is drained\n{routed.log_tail(3)}",
        )
        until(lambda: results.total() >= REQUESTS, 240, "enough requests were sent")
    assert results.keys() == {"answered"}, results
