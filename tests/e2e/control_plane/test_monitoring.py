"""A real Prometheus and `swarmpy status` against three managers and a worker.

Prometheus runs the shipped configuration and rules, with shorter intervals.
"""

import http.client
import json
import os
import re
import shutil
import ssl
import subprocess
import sys
import urllib.parse
from contextlib import closing, contextmanager

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from swarmpy import SyncClient
from swarmpy.pb.audit_pb2 import AuditQuery
from tests.e2e.cluster import EXAMPLES, until
from tests.e2e.loopback import loopback_swarm
from tests.support.monitoring_example import dashboard_queries, metric_names, rules
from tests.support.urls import read_url

pytestmark = pytest.mark.timeout(400)

EXAMPLE = EXAMPLES / "monitoring"
PROMETHEUS = os.environ.get("SWARMPY_TEST_PROMETHEUS") or shutil.which("prometheus")
PORT = 9377
MANAGERS, WORKER = (1, 2, 3), 4
WORKLOADS = f"""
services:
  web:
    image: process
    entrypoint: ["{sys.executable}", "-c", "import time; time.sleep(3600)"]
    deploy: {{mode: global, update_config: {{monitor: 1s}}}}
"""


class Setup:
    def __init__(self, swarm):
        self.swarm = swarm
        self.identity = swarm.root / "prometheus.pem"
        self.api = f"{swarm.address(100)}:9090"

    def get(self, number, path="/metrics", identity=None, token=""):
        """Return the status and the body. The server's certificate is verified."""
        context = ssl.create_default_context(cafile=self.identity)
        if identity:
            context.load_cert_chain(identity)
        with closing(http.client.HTTPConnection(self.swarm.address(number), PORT, 30)) as link:
            link.connect()
            link.sock = context.wrap_socket(link.sock, server_hostname="node.swarmpy")
            link.request("GET", path, headers={"Authorization": f"Bearer {token}"} if token else {})
            response = link.getresponse()
            return response.status, response.read().decode()

    def query(self, expression):
        """Return (labels, value) pairs. Raises HTTPError if Prometheus rejects the query."""
        url = f"http://{self.api}/api/v1/query?" + urllib.parse.urlencode({"query": expression})
        result = json.loads(read_url(url, timeout_s=30))["data"]["result"]
        return [(item["metric"], float(item["value"][1])) for item in result]

    def values(self, expression):
        try:
            return [value for _, value in self.query(expression)]
        except OSError:  # Prometheus is starting
            return None

    def firing(self):
        alerts = self.query('ALERTS{alertstate="firing"}')
        return {(labels["alertname"], labels.get("node", "")) for labels, _ in alerts}

    def status(self, number, *flags):
        result = self.swarm.swarmpy(number, "status", "--format", "json", *flags, code=None)
        return result.returncode, json.loads(result.stdout)


@contextmanager
def prometheus(setup):
    root = setup.swarm.root
    config = (EXAMPLE / "prometheus.yml").read_text().replace("15s", "1s")
    config = re.sub(r"192\.0\.2\.(\d)", lambda found: setup.swarm.address(int(found[1])), config)
    assert all(item["url"].startswith("https://127.") for item in _discovery(config))
    (root / "prometheus.yml").write_text(config)
    alerts = re.sub(r"for: \w+", "for: 2s", (EXAMPLE / "alerts.yml").read_text())
    (root / "alerts.yml").write_text(alerts)
    argv = [PROMETHEUS, f"--config.file={root}/prometheus.yml", f"--web.listen-address={setup.api}"]
    with (root / "prometheus.log").open("wb") as log:
        process = subprocess.Popen(argv, cwd=root, stdout=log, stderr=log)
    try:
        yield
    finally:
        process.kill()
        process.wait()


def _discovery(config):
    return yaml.safe_load(config)["scrape_configs"][0]["http_sd_configs"]


@pytest.fixture(scope="module")
def setup():
    if not PROMETHEUS:
        pytest.skip("Prometheus is not installed: run scripts/install-test-tools")
    with loopback_swarm() as swarm:
        setup, flags = Setup(swarm), ("--metrics-tls-port", str(PORT))
        swarm.init(1, *flags)
        for number in (2, 3, WORKER):
            swarm.join(number, "worker" if number == WORKER else "manager", *flags)
        swarm.until_ready(1, managers=3, nodes=4)
        swarm.swarmpy(1, "stack", "deploy", "-c", "-", "shop", stdin=WORKLOADS)
        swarm.swarmpy(1, "apply", "-f", str(EXAMPLE / "account.yaml"))
        create = ("kubectl", "create", "token", "prometheus", "-n", "kube-system")
        setup.identity.write_text(swarm.swarmpy(1, *create, "--duration", "8760h").stdout)
        with prometheus(setup):
            yield setup


@pytest.fixture
def healthy(setup):
    """Wait until all four nodes are scraped and nothing is wrong."""
    until(lambda: setup.values("up") == [1] * 4, 90, "Prometheus scrapes four nodes")
    until(lambda: setup.values("sum(swarmpy_health_problems)") == [0], 90, "no problems")
    until(lambda: setup.values("swarmpy_service_replicas_ready") == [4], 90, "four replicas")
    return setup


def test_cluster_metrics_come_from_the_leader_and_task_metrics_from_each_node(healthy):
    def instances(metric):
        return sorted(labels["instance"] for labels, _ in healthy.query(metric))

    def has_one_source():
        leader = instances("swarmpy_raft_is_leader == 1")
        return len(leader) == 1 and instances("swarmpy_service_replicas_desired") == leader

    until(has_one_source, 30, "only the leader exports the service")
    until(lambda: instances("swarmpy_raft_has_quorum == 1") == ["n1", "n2", "n3"], 30, "quorum")
    used = 'swarmpy_task_memory_bytes{service="shop_web"} > 0 and swarmpy_task_cpu_seconds_total'
    until(lambda: instances(used) == ["n1", "n2", "n3", "n4"], 30, "each node measures its task")
    assert healthy.values("sum(swarmpy_raft_commit_duration_seconds_count)")[0] > 0


def test_the_rules_and_the_dashboard_use_exported_metrics_and_valid_queries(healthy):
    exported = set()
    for number in MANAGERS:
        _, text = healthy.get(number, identity=healthy.identity)
        for family in text_string_to_metric_families(text):
            suffixes = {"counter": ["_total"], "histogram": ["_bucket", "_count", "_sum"]}
            exported |= {family.name + suffix for suffix in suffixes.get(family.type, [""])}
    queries = [*dashboard_queries(), *(rule["expr"] for rule in rules())]
    assert metric_names(queries) - exported == set()
    answered = [query for query in queries if healthy.query(query)]
    assert len(answered) > 10
    page = (EXAMPLES.parent / "docs/operations/monitoring.md").read_text()
    families = {re.sub(r"_(bucket|count|sum)$", "", name) for name in exported}
    assert {name for name in families if not name.endswith("_created")} <= metric_names([page])


@pytest.mark.parametrize("number", [2, WORKER], ids=["manager", "worker"])
def test_a_scrape_needs_a_valid_credential_with_permission(healthy, number):
    def responds(status, **credential):
        return lambda: healthy.get(number, **credential)[0] == status

    with SyncClient.connect(healthy.swarm.host(1)) as admin:
        allowed = admin.create_account_token("kube-system", "prometheus").token
        other = admin.create_account_token("shop", "default").token
        revocable = admin.certify_account("kube-system:prometheus")
        identity = healthy.swarm.root / "revocable.pem"
        identity.write_bytes(revocable.pem)
        for path in ("/metrics", "/targets"):
            assert healthy.get(number, path)[0] == 401
            assert healthy.get(number, path, token=allowed[:-8])[0] == 401
            status, text = healthy.get(number, path, token=other)
            assert (status, "may not get nodes/metrics" in text) == (403, True)
        denials = admin.audit_entries(AuditQuery(user="shop:default")).entries
        assert {entry.api for entry in denials} == {"metrics"}
        assert "swarmpy_daemon_ready" in healthy.get(number, token=allowed)[1]
        assert healthy.get(number, "/targets", token=allowed)[0] == (
            404 if number == WORKER else 200
        )
        until(responds(200, identity=identity), 30, "the certificate is accepted")
        admin.revoke_credential("", certificate_pem=revocable.certificate_pem)
        until(responds(403, identity=identity), 30, "the revoked certificate is refused")


def test_status_of_a_healthy_swarm(healthy):
    until(lambda: healthy.status(2)[0] == 0, 60, "the manager is healthy")
    _, manager = healthy.status(2)
    assert (manager["healthy"], manager["node"]["role"]) == (True, "manager")
    assert manager["swarm"]["totals"]["replicas_ready"] == 4
    code, worker = healthy.status(WORKER)
    assert (code, worker["node"]["state"], worker["swarm"]) == (0, "ready", None)
    remote = healthy.swarm.swarmpy(
        1,
        *("status", "--format", "json"),
        host=f"{healthy.swarm.address(3)}:2378",
        environment={"SWARMPY_IDENTITY": str(healthy.identity)},
    )
    report = json.loads(remote.stdout)
    assert report["node"] is None
    assert set(report["swarm"]["totals"].values()) == {0}, "this account may read no object"


def test_stopping_a_host_fires_an_alert_and_fails_status(healthy):
    alert = ("SwarmPyNodeDown", "n4")
    assert alert not in healthy.firing()
    healthy.swarm.kill(WORKER)
    try:
        until(lambda: alert in healthy.firing(), 120, "the alert fires")
        result = healthy.swarm.swarmpy(1, "status", code=4)
        assert "NodeDown node n4" in result.stdout
        assert "3 of 4 replicas are ready; the node n4 is down" in result.stdout
        code, stopped = healthy.status(WORKER)
        assert (code, stopped["node"]["state"]) == (4, "stopped")
    finally:
        healthy.swarm.start(WORKER)
    until(lambda: alert not in healthy.firing(), 120, "the alert is resolved")


def test_loss_of_quorum_fires_alerts_without_a_leader(healthy):
    healthy.swarm.kill(1, 2)
    try:
        expected = {("SwarmPyQuorumLost", ""), ("SwarmPyNoLeader", "")}
        until(lambda: expected <= healthy.firing(), 120, "the alerts fire")
        code, report = healthy.status(3)
        [problem] = report["swarm"]["problems"]
        assert (code, report["node"]["state"], problem["reason"]) == (4, "not-ready", "NoLeader")
        assert "1 of 3 managers" in problem["cause"]
        assert healthy.get(WORKER, identity=healthy.identity)[0] == 200
    finally:
        healthy.swarm.start(1)
        healthy.swarm.start(2)


def test_status_of_a_missing_a_degraded_and_a_locked_node(swarm):
    assert "this host has no node" in swarm.swarmpy(1, "status", code=1).stderr
    swarm.init(1, "--autolock")
    swarm.until_ready(1, managers=1, nodes=1)
    job = ("--mode", "replicated-job", "--constraint", "node.hostname==other", "--detach")
    swarm.swarmpy(1, "service", "create", "--name", "report", *job, "process")
    until(lambda: "TasksPending" in swarm.swarmpy(1, "status", code=None).stdout, 60, "a warning")
    swarm.swarmpy(1, "status", code=4)
    swarm.swarmpy(1, "status", "--fail-on", "critical", code=0)
    swarm.stop(1)
    swarm.start(1)
    result = swarm.swarmpy(1, "status", "--state-dir", str(swarm.dir(1)), code=4)
    assert "Node:   locked (manager" in result.stdout
    assert "swarmpy unlock" in result.stdout
