"""`swarmpy ingress`."""

import json
from collections.abc import Iterator

import pytest

from swarmpy.cli.commands.networking import ingress
from swarmpy.cli.flags.acme_dns import AcmeDnsFlags
from swarmpy.errors import InvalidInput
from swarmpy.pb.control_pb2 import GetIngressResponse
from swarmpy.pb.http_pb2 import IngressReport
from swarmpy.pb.specs_pb2 import AcmeDnsSettings
from tests.cli.conftest import Run
from tests.client.served import ServedSwarm, served
from tests.support.fakes.ingress import FakeIngress

SHOP = """
services:
  web:
    image: demo
    expose: [80]
    labels: {traefik.http.routers.web.rule: "Host(`shop.example`) && PathPrefix(`/cart`)"}
"""


class Router(FakeIngress):
    """Each task gets `step` more requests between two reports."""

    step = requests = 0

    async def report(self) -> IngressReport:
        report = await super().report()
        self.requests += self.step
        report.refusals["head_size"] = 7
        for pool in self.tables[-1].pools.values() if self.tables else ():
            for task in pool.upstreams:
                report.upstreams.add(
                    upstream_id=task.id, requests=self.requests, latency_s=0.002, score=0.5
                )
        return report


@pytest.fixture
def swarm() -> Iterator[ServedSwarm]:
    def add_routers(simulation):
        for host in simulation.hosts.values():
            host.ingress = Router()

    with served(add_routers) as swarm:
        yield swarm


@pytest.fixture
def shop(run: Run) -> None:
    assert run("stack", "deploy", "-d", "-c", "-", "shop", stdin=SHOP).exit_code == 0


def send_requests(swarm: ServedSwarm, step: int) -> None:
    for host in swarm.simulation.hosts.values():
        host.ingress.step = step


@pytest.mark.usefixtures("shop")
def test_ls_shows_matches_backends_and_problems(run: Run, swarm: ServedSwarm) -> None:
    run("service", "scale", "-d", "shop_web=0")
    result = run("ingress", "ls")
    assert result.exit_code == 0
    for word in ("shop_web", "shop.example, path /cart", "shop_web:80", "has 0 replicas"):
        assert word in result.stdout
    assert run("ingress", "ls", "-q").stdout == f"{swarm.only('routes').id}\n"
    assert "troubles" in run("ingress", "inspect", "shop_web").stdout
    assert run("ingress", "inspect", "nothing").exit_code == 1


@pytest.mark.usefixtures("shop")
def test_explain_shows_the_route_and_its_tasks_with_scores(run: Run, swarm: ServedSwarm) -> None:
    output = run("ingress", "explain", "shop.example/cart/1").stdout
    assert output.splitlines() == [
        "route shop_web matches shop.example, path /cart as text; 1 task available",
        "",
        "shop_web:80 (100%)",
        "  shop_web.1  no requests yet",
    ]
    send_requests(swarm, 1)
    output = run("ingress", "explain", "shop.example/cart/1").stdout
    assert "  shop_web.1  score 0.5: first byte after 2.0 ms, 0 in flight" in output
    output = run("ingress", "explain", "https://shop.example/").stdout
    assert (
        output == "the response is 404: the routes for shop.example only match "
        "shop.example, path /cart as text\n"
    )
    assert "invalid URL" in run("ingress", "explain", "http://").output


@pytest.mark.usefixtures("shop")
def test_top_shows_rates_over_all_routers(
    run: Run, swarm: ServedSwarm, monkeypatch: pytest.MonkeyPatch
) -> None:
    send_requests(swarm, 10)
    monkeypatch.setattr(ingress, "INTERVAL_S", 0.01)
    result = run("ingress", "top")
    assert "shop_web.1" in result.stdout
    assert f"{7 * len(swarm.simulation.hosts)}  head_size  the URL and headers" in result.stderr
    (row,) = json.loads(run("ingress", "top", "--format", "json").stdout)
    assert (row["task"], row["requests_per_s"]) == ("shop_web.1", 2000)


def test_top_shows_the_rate_of_5xx_responses():
    def sample(count):
        node = {"report": {"upstreams": [{"upstream_id": "t1:80", "server_errors": count}]}}
        return GetIngressResponse(nodes=[node, node])

    [row] = ingress.rates(sample(1), sample(7), 2)
    assert row.to_dict()["server_errors_per_s"] == 6


EAB = ("ingress", "acme", "--directory", "https://127.0.0.1:1/acme", "--eab-key-id", "kid")


@pytest.mark.parametrize("encoding", ["ascii", "utf-8-sig", "utf-16"])
def test_the_hmac_key_is_read_from_a_file_or_stdin(run, swarm, tmp_path, encoding):
    content = " c2Vj\r\ncmV0\r\n".encode(encoding)
    (tmp_path / "key").write_bytes(content)
    for source in (str(tmp_path / "key"), "-"):
        with swarm.edit("clusters", swarm.cluster.id) as cluster:
            cluster.ClearField("acme_external_account")
        assert run(*EAB, "--eab-hmac-key-file", source, stdin=content).exit_code == 0
        assert swarm.cluster.acme_external_account.hmac_key == "c2VjcmV0"


@pytest.mark.parametrize("flags", [(), ("--eab-hmac-key-file", "c2VjcmV0")])
def test_a_missing_key_file_changes_nothing_and_is_not_echoed(run, swarm, flags):
    result = run(*EAB, *flags)
    assert result.exit_code == 2
    assert "c2VjcmV0" not in result.output
    assert not swarm.cluster.spec.acme.directory


DNS = ("cluster", "update", "--acme-dns-provider", "cloudflare", "--acme-dns-credentials-file")


def test_dns_flags_change_only_what_they_name(tmp_path):
    file = tmp_path / "dns"
    file.write_bytes(b"# Cloudflare\r\nauth_token = 'a=b:c'\n\nZONE-ID: 007\n")
    stored = AcmeDnsSettings(provider="ovh", domains=["a.test", "b.test"], resolver="192.0.2.1")
    flags = AcmeDnsFlags(acme_dns_domain=["C.test."], acme_dns_domain_rm=["a.test"])
    assert flags.acme_dns(stored) == AcmeDnsSettings(
        provider="ovh", domains=["b.test", "c.test"], resolver="192.0.2.1"
    )
    flags = AcmeDnsFlags("cloudflare", str(file), acme_dns_resolver="system")
    credentials = {"auth_token": "a=b:c", "zone_id": "007"}
    assert flags.acme_dns(stored) == AcmeDnsSettings(
        provider="cloudflare", domains=stored.domains, credentials=credentials
    )
    assert AcmeDnsFlags("none").acme_dns(stored) == AcmeDnsSettings()
    for invalid in (AcmeDnsFlags(acme_dns_domain_rm=["c.test"]), AcmeDnsFlags("none", str(file))):
        with pytest.raises(InvalidInput):
            invalid.acme_dns(stored)


@pytest.mark.parametrize(("file", "text"), [("s3cret", b""), ("-", b"s3cret\n"), ("-", b"")])
def test_unreadable_dns_credentials_change_nothing_and_are_not_echoed(run, endpoint, file, text):
    result = run(*DNS, file, "--acme-dns-domain", "a.test", stdin=text)
    assert result.exit_code == 2
    assert "s3cret" not in result.output
    assert "UpdateCluster" not in endpoint.calls
