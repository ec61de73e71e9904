"""Today's code opens a swarm that the release created, from its files and from its backup."""

import json
import re
from dataclasses import dataclass
from pathlib import Path

import pytest
from google.protobuf.json_format import MessageToDict
from prometheus_client.parser import text_string_to_metric_families

from swarmpy.pb.transaction_pb2 import Changes
from tests.e2e.cluster import until
from tests.release.checkout import ROOT, release_tree
from tests.release.compare import breaking_changes
from tests.release.mixed_cluster import WAIT_S, MixedCluster, containers

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(300)]

STACK = ROOT / "tests/release/every_kind.yaml"
MANIFESTS = ROOT / "tests/release/every_kind_kubernetes.yaml"
STATEFUL = ROOT / "tests/release/stateful_kubernetes.yaml"
MIGRATED = {
    "data/ConfigMap/settings", "data/PersistentVolumeClaim/uploads", "data/StatefulSet/db",
    "team/Deployment/api", "team/NetworkPolicy/other", "team/PodDisruptionBudget/api",
    "team/Role/read-pods", "team/RoleBinding/read-pods", "team/Service/api",
    "team/ServiceAccount/viewer",
}  # fmt: skip
METRICS_PORT = 9100
RELEASED_TABLES = {
    "account", "certificate", "cluster", "config", "cron_job", "event", "join_token",
    "load_balancer", "network", "network_policy", "node", "registry_credential", "revision", "role",
    "role_binding", "route", "secret", "service", "stack", "stack_revision", "task", "volume",
}  # fmt: skip


@dataclass
class Before:
    """What the release had and served just before the upgrade."""

    rows: Changes
    containers: set[str]
    routes: dict
    metrics: dict
    identity: Path
    join_token: str
    backup: Path
    recovery_key: str


@pytest.fixture(scope="module")
def cluster(make_hosts):
    release_tree()
    return MixedCluster(make_hosts(4))


@pytest.fixture(scope="module")
def before(cluster, tmp_path_factory):
    """Fill a one-node swarm with the release, record it, and upgrade the node."""
    host, directory = cluster.hosts[0], tmp_path_factory.mktemp("upgrade")
    cluster.init(host, "--metrics-port", str(METRICS_PORT))
    deploy(cluster, host, "first")
    deploy(cluster, host, "second")
    cluster.swarmpy(host, "apply", "-f", str(MANIFESTS))
    cluster.swarmpy(host, "rollout", "status", "deployment/api", "-n", "team")
    cluster.swarmpy(host, "apply", "-f", str(STATEFUL))
    cluster.swarmpy(host, "rollout", "status", "statefulset/db", "-n", "data")
    in_database(cluster, host, "echo rows > /state/file; echo photo > /uploads/file")
    with cluster.client(host) as client:
        client.login_registry("registry.example", "user", "password")
    token = cluster.swarmpy(host, "token", "create", "--role", "worker", "-q").stdout.strip()
    identity = directory / "viewer.pem"
    identity.write_text(cluster.swarmpy(host, "create", "token", "viewer", "-n", "team").stdout)
    until(lambda: serves(cluster, host), WAIT_S, "the release serves")
    until(lambda: is_settled(cluster.rows(host)), WAIT_S, "replaced tasks have ended")
    rows, backup = cluster.rows(host), directory / "backup"
    recovery_key = cluster.swarmpy(host, "backup", str(backup)).stdout.split()[-1]
    recorded = Before(
        rows,
        containers(host),
        rest_routes(host, identity),
        metrics(host),
        identity,
        token,
        backup,
        recovery_key,
    )
    cluster.upgrade(host)
    until(lambda: is_described_by_new_agent(cluster, host), WAIT_S, "the new agent has connected")
    until(lambda: serves(cluster, host), WAIT_S, "today's code serves")
    until(lambda: stored_objects(cluster.rows(host)) == MIGRATED, WAIT_S, "objects are migrated")
    return recorded


def stored_objects(rows):
    return {f"{row.namespace}/{row.kind}/{row.name}" for row in rows.kubernetes_object}


def in_database(cluster, host, script):
    return cluster.swarmpy(host, "task", "exec", "data_db-0", "sh", "-c", script).stdout


def deploy(cluster, host, greeting):
    environment = {"GREETING": greeting, "PASSWORD": "hunter2"}
    return cluster.swarmpy(
        host, "stack", "deploy", "-c", str(STACK), "shop", environment=environment
    )


def is_settled(rows):
    tasks = map(MessageToDict, rows.task)
    running = [task for task in tasks if task["status"].get("state") == "TASK_STATE_RUNNING"]
    return all(task["desiredState"] == "TASK_STATE_RUNNING" for task in running)


def is_described_by_new_agent(cluster, host):
    return cluster.all_ready(host) and all(n.description.protocols for n in cluster.rows(host).node)


def curl(host, *arguments):
    return host.exec("curl", "-skf", "--max-time", "10", *arguments, check=False)


def serves(cluster, host):
    """Check a published port, a NodePort and an HTTPS route."""
    routed = curl(host, "--resolve", f"shop.example:443:{host.address}", "https://shop.example/")
    return "second" in routed and "second" in cluster.get(host, 8080) and cluster.get(host, 30080)


def rest_routes(host, identity):
    """Return every resource that the Kubernetes API lists in its discovery documents."""

    def get(path):
        return json.loads(curl(host, "--cert", str(identity), f"https://{host.address}:6443{path}"))

    versions = [
        one["groupVersion"] for group in get("/apis")["groups"] for one in group["versions"]
    ]
    routes = {path: {} for path in ("/version", "/healthz", "/openapi/v3") if get(path)}
    for root in ("/api/v1", *(f"/apis/{version}" for version in versions)):
        for resource in get(root)["resources"]:
            attributes = {key: resource[key] for key in ("kind", "namespaced", "verbs")}
            routes[f"{root}/{resource['name']}"] = attributes
    return routes


def metrics(host):
    text = curl(host, f"http://127.0.0.1:{METRICS_PORT}/metrics")
    return {
        family.name: {
            "type": family.type,
            "labels": sorted({label for sample in family.samples for label in sample.labels}),
        }
        for family in text_string_to_metric_families(text)
    }


def lost(old, new, path):
    """Yield the path of every value in `old` that is absent or different in `new`."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            yield from lost(value, new.get(key), f"{path}.{key}")
    elif old != new:
        yield f"{path}: {old!r} became {new!r}"


def lost_from_store(before, after, *, may_change):
    """Compare all rows, except paths that match the regular expression `may_change`."""

    def by_id(rows):
        tables = MessageToDict(rows, preserving_proto_field_name=True)
        return {name: {row["id"]: row for row in table} for name, table in tables.items()}

    bookkeeping = r"rows\.\w+\.\w+\.(version|updated_at_ms):"
    changes = lost(by_id(before), by_id(after), "rows")
    return [one for one in changes if not re.match(f"{bookkeeping}|rows\\.({may_change})", one)]


def test_the_swarm_held_every_kind_of_object(before):
    assert {field.name for field, _ in before.rows.ListFields()} == RELEASED_TABLES


def test_every_row_is_intact_after_the_upgrade(cluster, before):
    after = cluster.rows(cluster.hosts[0])
    may_change = r"node\.\w+\.(status\.since_ms|description\.swarmpy_version)"
    assert lost_from_store(before.rows, after, may_change=may_change) == []


def test_a_secret_from_the_release_stays_write_only(cluster, before):
    args = ("kubectl", "get", "secret", "password", "-n", "data", "-o", "json")
    result = cluster.swarmpy(cluster.hosts[0], *args, check=False)
    assert "write-only" in result.stdout + result.stderr
    assert "c3dvcmRmaXNo" not in result.stdout
    assert "swordfish" not in result.stdout


def test_running_containers_are_adopted_even_if_the_same_files_are_deployed_again(cluster, before):
    host = cluster.hosts[0]
    assert len(before.containers) >= 6
    deploy(cluster, host, "second")
    cluster.swarmpy(host, "kubectl", "label", "statefulset/db", "-n", "data", "tier=storage")
    cluster.swarmpy(host, "apply", "-f", str(MANIFESTS), "-f", str(STATEFUL))
    cluster.swarmpy(host, "rollout", "status", "deployment/api", "-n", "team")
    cluster.swarmpy(host, "rollout", "status", "statefulset/db", "-n", "data")
    assert containers(host) == before.containers
    assert {task.id for task in cluster.rows(host).task} == {task.id for task in before.rows.task}
    secret = cluster.swarmpy(host, "task", "exec", "shop_web.1", "cat", "/run/secrets/password")
    assert secret.stdout == "hunter2"


def test_volumes_keep_their_names_and_data_when_a_migrated_pod_is_replaced(
    cluster, before, tmp_path
):
    host, changed = cluster.hosts[0], tmp_path / "changed.yaml"
    changed.write_text(STATEFUL.read_text().replace('version: "1"', 'version: "2"'))
    cluster.swarmpy(host, "apply", "-f", str(changed))
    cluster.swarmpy(host, "rollout", "status", "statefulset/db", "-n", "data")
    assert len(before.containers - containers(host)) >= 1
    script = "cat /state/file /uploads/file /config/mode; echo; echo $ADDRESS"
    assert in_database(cluster, host, script).split() == ["rows", "photo", "fast", "db:swordfish"]
    volumes = {(row.id, row.spec.name) for row in cluster.rows(host).volume}
    assert volumes == {(row.id, row.spec.name) for row in before.rows.volume}
    for claim in ("uploads", "db-state-data_db-0", "state-db-0"):
        cluster.swarmpy(host, "kubectl", "get", "pvc", claim, "-n", "data")


def test_a_backup_carries_the_stored_objects(cluster, before, tmp_path):
    host, empty, backup = cluster.hosts[0], cluster.hosts[3], tmp_path / "backup"
    key = cluster.swarmpy(host, "backup", str(backup)).stdout.split()[-1]
    cluster.upgraded.add(empty)
    cluster.swarmpy(empty, "restore", str(backup), *cluster._flags(empty), stdin=key)
    saved, restored = (
        {row.id: row.json for row in cluster.rows(one).kubernetes_object} for one in (host, empty)
    )
    cluster.stop(empty)
    assert len(saved) > len(MIGRATED)
    assert restored == saved


def test_released_rest_routes_and_metrics_are_still_served(cluster, before):
    host = cluster.hosts[0]
    assert "/apis/apps/v1/deployments/scale" in before.routes
    assert breaking_changes(before.routes, rest_routes(host, before.identity)) == []
    assert before.metrics["swarmpy_ingress_requests"]["labels"] == ["code", "service"]
    assert breaking_changes(before.metrics, metrics(host)) == []


def test_an_account_credential_from_the_release_still_works(cluster, before):
    host = cluster.hosts[0]
    url = f"https://{host.address}:6443/api/v1/namespaces/team/pods"
    assert len(json.loads(curl(host, "--cert", str(before.identity), url))["items"]) == 1


def test_a_stack_rolls_back_to_a_revision_that_the_release_stored(cluster, before):
    host = cluster.hosts[0]
    cluster.swarmpy(host, "stack", "rollback", "shop")
    until(lambda: "first" in cluster.get(host, 8080), WAIT_S, "the first revision is served")


def test_a_node_of_the_release_joins_with_a_token_from_before_the_upgrade(cluster, before):
    first, second, *_ = cluster.hosts
    args = ("join", f"{first.address}:2377", "--token", before.join_token)
    cluster.swarmpy(second, *args, *cluster._flags(second))
    cluster.members.append(second)
    until(lambda: cluster.all_ready(first), WAIT_S, "both nodes are ready")


def test_a_backup_made_by_the_release_is_restored_whole(cluster, before):
    first, _, empty, _ = cluster.hosts
    cluster.stop(first)
    cluster.upgraded.add(empty)
    args = ("restore", str(before.backup), *cluster._flags(empty))
    cluster.swarmpy(empty, *args, stdin=before.recovery_key)
    until(lambda: "second" in cluster.get(empty, 8080), WAIT_S, "the restored swarm serves")
    # A restore replaces the old managers, so their tasks are scheduled again.
    may_change = r"node\.|task\.|volume\.\w+\.node_ids|cluster\.\w+\.gossip_keys"
    assert lost_from_store(before.rows, cluster.rows(empty), may_change=may_change) == []
