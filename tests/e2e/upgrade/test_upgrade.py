"""Today's code opens a swarm that a release has stored, from its files and from its backups.

Release 0.1 fills the swarm. A later release then migrates it and adds what 0.1 cannot store.
"""

import json
import re
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml
from google.protobuf.json_format import MessageToDict
from prometheus_client.parser import text_string_to_metric_families

from swarmpy import __version__
from swarmpy.core.cluster.capabilities import CAPABILITIES
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.pb.transaction_pb2 import Changes
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.e2e.cluster import until
from tests.e2e.hosts import NET
from tests.gitops.servers import Repository, git_daemon
from tests.operator_sim.real import on_bridge
from tests.release.checkout import FIRST, LATEST, RELEASES, ROOT
from tests.release.compare import breaking_changes
from tests.release.migrated_kinds import (
    CHANGES,
    MANIFEST,
    OBJECTS,
    SCALABLE,
    changed_kinds,
    native_name,
    native_specs,
)
from tests.release.mixed_cluster import WAIT_S, MixedCluster, containers

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]

STACK = ROOT / "tests/release/every_kind.yaml"
MANIFESTS = ROOT / "tests/release/every_kind_kubernetes.yaml"
STATEFUL = ROOT / "tests/release/stateful_kubernetes.yaml"
MIGRATED = {
    "data/ConfigMap/settings", "data/PersistentVolumeClaim/uploads", "data/StatefulSet/db",
    "team/Deployment/api", "team/NetworkPolicy/other", "team/PodDisruptionBudget/api",
    "team/Role/read-pods", "team/RoleBinding/read-pods", "team/Service/api",
    "team/ServiceAccount/viewer",
    *(
        f"{obj['metadata'].get('namespace', '')}/{kind}/{obj['metadata']['name']}"
        for kind, obj in OBJECTS.items()
    ),
    "team/ServiceAccount/admin", "/ClusterRoleBinding/admin",
}  # fmt: skip
ADMINISTRATOR = """
apiVersion: v1
kind: ServiceAccount
metadata: {name: admin, namespace: team}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: admin}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: admin, namespace: team}]
"""
LEASE = "{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: lock}}"
FOLLOWED = "services: {idle: {image: '127.0.0.1:1/idle:1', deploy: {replicas: 0}}}"
METRICS_PORT = 9100
FIRST_TABLES = {
    "account", "certificate", "cluster", "config", "cron_job", "event", "join_token",
    "load_balancer", "network", "network_policy", "node", "registry_credential", "revision", "role",
    "role_binding", "route", "secret", "service", "stack", "stack_revision", "task", "volume",
}  # fmt: skip
TABLES = {"0.1.0": FIRST_TABLES}
TABLES["0.2.0"] = TABLES["0.1.0"] | {"kubernetes_object", "pushed_image"}
TABLES["0.3.0"] = TABLES["0.2.0"] | {"receiver", "repository"}
TABLES["0.4.0"] = TABLES["0.3.0"] | {"git_source"}
TABLES["0.5.0"] = TABLES["0.4.0"]
TABLES["0.6.0"] = TABLES["0.5.0"] | {"stack_variables"}
TABLES["0.7.0"] = TABLES["0.6.0"]


@dataclass
class Recording:
    """What a release had and served just before it was replaced."""

    rows: Changes
    containers: set[str]
    routes: dict
    metrics: dict
    backup: Path
    recovery_key: str


@dataclass
class Credentials:
    """What the first release has issued."""

    viewer: Path
    admin: Path
    join_token: str


@pytest.fixture
def cluster(make_hosts):
    return MixedCluster(make_hosts(2), release=FIRST)


def fill_and_upgrade(cluster, last_release, directory):
    """Fill a one-node swarm, and upgrade it. Return its credentials and its earlier state."""
    host = cluster.hosts[0]
    credentials = fill_with_first_release(cluster, host, directory)
    if last_release != FIRST:
        wait_until_settled(cluster, host)
        cluster.stop(host)
        cluster.release = last_release
        cluster.start(host)
        wait_for_migration(cluster, host, last_release)
        cluster.swarmpy(host, "apply", "-f", "-", stdin=LEASE)
        cluster.swarmpy(host, "image", "push", "swarmpy/hello:2")
        if "receiver" in TABLES[last_release]:
            add_receiver_and_repository(cluster, host, directory)
        if "git_source" in TABLES[last_release]:
            follow_repository(cluster, host, directory)
        if "stack_variables" in TABLES[last_release]:
            cluster.swarmpy(host, "stack", "env", "set", "shop", "REGION=north")
    before = record(cluster, host, credentials.viewer, directory / "backup")
    cluster.upgrade(host)
    cluster.release = LATEST
    wait_for_migration(cluster, host, __version__)
    until(lambda: serves(cluster, host), WAIT_S, "today's code serves")
    return credentials, before


def api_of(cluster, credentials):
    """Return a function that sends an administrator's request for an object of `OBJECTS`."""
    host = cluster.hosts[0]

    def send(method, kind, body=None, subresource=""):
        version, metadata = OBJECTS[kind]["apiVersion"], OBJECTS[kind]["metadata"]
        path = f"apis/{version}" if "/" in version else "api/v1"
        path += "/namespaces/apps" if "namespace" in metadata else ""
        path += f"/{find_kind(kind).plural}/{metadata['name']}{subresource}"
        data = ("-H", "Content-Type: application/merge-patch+json", "-d", json.dumps(body))
        request = ("-X", method, *(data if body else ()), f"https://{host.address}:6443/{path}")
        response = json.loads(host.exec("curl", "-sk", "--cert", str(credentials.admin), *request))
        assert response.get("status") != "Failure", response

    return send


def fill_with_first_release(cluster, host, directory):
    cluster.init(host, "--metrics-port", str(METRICS_PORT))
    deploy(cluster, host, "first")
    deploy(cluster, host, "second")
    files = [word for file in (MANIFESTS, STATEFUL, MANIFEST, "-") for word in ("-f", str(file))]
    cluster.swarmpy(host, "apply", *files, stdin=ADMINISTRATOR)
    wait_for_tasks(cluster, host, {"team_api": 1, "data_db": 1, "apps_web": 1})
    in_database(cluster, host, "echo rows > /state/file; echo photo > /uploads/file")
    login = ("registry", "login", "registry.example", "-u", "user", "--password-stdin")
    cluster.swarmpy(host, *login, stdin="password")
    token = cluster.swarmpy(host, "token", "create", "--role", "worker", "-q").stdout.strip()
    for name in ("viewer", "admin"):
        created = cluster.swarmpy(host, "create", "token", name, "-n", "team")
        (directory / name).write_text(created.stdout)
    return Credentials(directory / "viewer", directory / "admin", token)


def add_receiver_and_repository(cluster, host, directory):
    cluster.swarmpy(host, "notify", "add", "hook", "json://127.0.0.1:9099", "-n", "unused")
    flags = ("--password-file", "-", "--state-schedule=off")
    location = str(directory / "repository")
    cluster.swarmpy(host, "repository", "add", "main", location, *flags, stdin="password")


def follow_repository(cluster, host, directory):
    """The commit waits for its image. The source is paused, so that its row stays the same."""
    repository = Repository(directory)
    repository.commit("Add a service", {"compose.yaml": FOLLOWED})
    with on_bridge(), git_daemon(repository, f"{NET}.1") as (url, _):
        cluster.swarmpy(host, "stack", "follow", "followed", url, "--detach")
        cluster.swarmpy(host, "stack", "follow", "followed", "--pause")


def wait_until_settled(cluster, host):
    until(lambda: serves(cluster, host), WAIT_S, "the release serves")
    until(lambda: is_settled(cluster.rows(host)), WAIT_S, "replaced tasks and jobs have ended")


def record(cluster, host, identity, backup):
    wait_until_settled(cluster, host)
    rows = cluster.rows(host)
    key = cluster.swarmpy(host, "backup", str(backup)).stdout.split()[-1]
    return Recording(
        rows, containers(host), rest_routes(host, identity), metrics(host), backup, key
    )


def wait_for_migration(cluster, host, version):
    def is_migrated():
        rows = cluster.rows(host)
        return rows.node[0].description.swarmpy_version == version and (
            stored_objects(rows) - {"default/Lease/lock"} == MIGRATED
        )

    until(is_migrated, WAIT_S, f"the agent of {version} has connected and objects are migrated")


def wait_for_tasks(cluster, host, counts):
    """Wait until these services have as many running tasks, all of their current specs."""

    def running():
        rows = cluster.rows(host)
        return {
            service.spec.name: [
                task.spec_version == service.spec_version
                for task in rows.task
                if task.service_id == service.id and task.status.state == TASK_STATE_RUNNING
            ]
            for service in rows.service
            if service.spec.name in counts
        }

    expected = {name: [True] * count for name, count in counts.items()}
    until(lambda: running() == expected, WAIT_S, f"these tasks run: {counts}")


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


def curl(host, *arguments):
    return host.exec("curl", "-skf", "--max-time", "60", *arguments, check=False)


def serves(cluster, host):
    """Check a published port, a NodePort and an HTTPS route."""
    routed = curl(host, "--resolve", f"shop.example:443:{host.address}", "https://shop.example/")
    return "second" in routed and "second" in cluster.get(host, 8080) and cluster.get(host, 30080)


def rest_routes(host, identity):
    """Return every resource that the Kubernetes API lists in its discovery documents."""

    def read(path):
        return curl(host, "--cert", str(identity), f"https://{host.address}:6443{path}")

    def get(path):
        return json.loads(read(path))

    versions = [
        one["groupVersion"] for group in get("/apis")["groups"] for one in group["versions"]
    ]
    routes = {path: {} for path in ("/version", "/healthz", "/openapi/v3") if read(path)}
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
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, pair in enumerate(zip(old, new, strict=True)):
            yield from lost(*pair, f"{path}.{index}")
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


def check_the_swarm_held_every_kind_of_object(before, release):
    assert {field.name for field, _ in before.rows.ListFields()} == TABLES[release]


def check_every_row_is_intact_after_the_upgrade(cluster, before):
    after = cluster.rows(cluster.hosts[0])
    reported = "swarmpy_version|protocols|capabilities|subnets"
    may_change = rf"node\.\w+\.(status\.since_ms|description\.({reported}))"
    assert lost_from_store(before.rows, after, may_change=may_change) == []


def check_node_inspect_shows_the_capabilities(cluster, before):
    result = cluster.swarmpy(cluster.hosts[0], "node", "inspect", before.rows.node[0].id)
    assert yaml.safe_load(result.stdout)["description"]["capabilities"] == sorted(CAPABILITIES)


def check_a_secret_from_the_release_stays_write_only(cluster, before):
    args = ("kubectl", "get", "secret", "password", "-n", "data", "-o", "json")
    result = cluster.swarmpy(cluster.hosts[0], *args, check=False)
    assert "write-only" in result.stdout + result.stderr
    assert "c3dvcmRmaXNo" not in result.stdout
    assert "swordfish" not in result.stdout


def check_a_stored_variable_stays_readable(cluster):
    listed = cluster.json(cluster.hosts[0], "stack", "env", "ls", "shop", "--show-values")
    assert listed == [{"name": "REGION", "readable": True, "value": "north"}]


def check_deploying_the_same_files_restarts_nothing(cluster, before):
    host = cluster.hosts[0]
    assert len(before.containers) >= 6
    deploy(cluster, host, "second")
    cluster.swarmpy(host, "kubectl", "label", "statefulset/db", "-n", "data", "tier=storage")
    cluster.swarmpy(host, "apply", "-f", str(MANIFESTS), "-f", str(STATEFUL))
    wait_for_tasks(cluster, host, {"team_api": 1, "data_db": 1})
    assert containers(host) == before.containers
    assert {task.id for task in cluster.rows(host).task} == {task.id for task in before.rows.task}
    secret = cluster.swarmpy(host, "task", "exec", "shop_web.1", "cat", "/run/secrets/password")
    assert secret.stdout == "hunter2"


def check_a_replaced_pod_keeps_its_volumes(cluster, before, tmp_path):
    host, changed = cluster.hosts[0], tmp_path / "changed.yaml"
    changed.write_text(STATEFUL.read_text().replace('version: "1"', 'version: "2"'))
    cluster.swarmpy(host, "apply", "-f", str(changed))
    wait_for_tasks(cluster, host, {"data_db": 1})
    assert len(before.containers - containers(host)) >= 1
    script = "cat /state/file /uploads/file /config/mode; echo; echo $ADDRESS"
    assert in_database(cluster, host, script).split() == ["rows", "photo", "fast", "db:swordfish"]
    volumes = {(row.id, row.spec.name) for row in cluster.rows(host).volume}
    assert volumes == {(row.id, row.spec.name) for row in before.rows.volume}
    for claim in ("uploads", "db-state-data_db-0", "state-db-0"):
        cluster.swarmpy(host, "kubectl", "get", "pvc", claim, "-n", "data")


def check_its_rest_routes_and_metrics_are_still_served(cluster, credentials, before):
    host = cluster.hosts[0]
    assert "/apis/apps/v1/deployments/scale" in before.routes
    assert breaking_changes(before.routes, rest_routes(host, credentials.viewer)) == []
    assert before.metrics["swarmpy_ingress_requests"]["labels"] == ["code", "service"]
    assert breaking_changes(before.metrics, metrics(host)) == []


def check_an_account_credential_from_the_release_still_works(cluster, credentials):
    host = cluster.hosts[0]
    url = f"https://{host.address}:6443/api/v1/namespaces/team/pods"
    assert len(json.loads(curl(host, "--cert", str(credentials.viewer), url))["items"]) == 1


def check_migrated_workloads_are_scaled(cluster, api):
    host = cluster.hosts[0]
    for kind in SCALABLE:
        api("PATCH", kind, {"spec": {"replicas": 1}}, "/scale")
    wait_for_tasks(cluster, host, dict.fromkeys(map(native_name, SCALABLE), 1))
    api("PATCH", "HorizontalPodAutoscaler", {"spec": {"minReplicas": 2, "maxReplicas": 3}})
    wait_for_tasks(cluster, host, {"apps_web": 2})
    assert "apps_queue-log" in {volume.made_like for volume in cluster.rows(host).volume}


def check_every_kind_of_migrated_object_is_patched(cluster, credentials, api):
    host = cluster.hosts[0]
    assert changed_kinds(cluster.rows(host)) == set()
    for kind, change in CHANGES.items():
        api("PATCH", kind, change.patch)
    until(lambda: changed_kinds(cluster.rows(host)) == CHANGES.keys(), WAIT_S, "all are applied")
    wait_for_tasks(cluster, host, {"apps_set": 1, "apps_controller": 1, "apps_web": 2})
    routed = ("-H", "Host: changed.example", f"http://{host.address}/")
    until(lambda: curl(host, *routed) and cluster.get(host, 30081), WAIT_S, "host and port serve")
    assert (
        cluster.swarmpy(host, "task", "exec", "apps_web.1", "cat", "/page/title").stdout == "second"
    )
    for path in ("nodes", "namespaces/apps/pods"):
        url = f"https://{host.address}:6443/api/v1/{path}"
        assert json.loads(curl(host, "--cert", str(credentials.viewer), url))["items"]


def check_every_kind_of_migrated_object_is_deleted(cluster, api):
    host, policies = cluster.hosts[0], ("HorizontalPodAutoscaler", "PodDisruptionBudget")
    for kind in policies:
        api("DELETE", kind)

    def has_policies():
        [web] = native_specs(cluster.rows(host), "Deployment")
        return web.HasField("autoscale") or web.HasField("disruption")

    until(lambda: not has_policies(), WAIT_S, "the service has no autoscaler or budget")
    for kind in sorted(OBJECTS.keys() - policies):
        api("DELETE", kind)

    def remaining():
        rows = cluster.rows(host)
        return [kind for kind in OBJECTS if native_specs(rows, kind)]

    until(lambda: not remaining(), WAIT_S, "the native objects are gone")
    until(lambda: "apps_" not in str(containers(host)), WAIT_S, "the containers have stopped")


def check_a_stack_rolls_back_to_a_revision_that_the_release_stored(cluster):
    host = cluster.hosts[0]
    cluster.swarmpy(host, "stack", "rollback", "shop")
    until(lambda: "first" in cluster.get(host, 8080), WAIT_S, "the first revision is served")


def check_a_released_worker_joins_with_a_token_from_before_the_upgrade(cluster, credentials):
    first, second = cluster.hosts
    args = ("join", f"{first.address}:2377", "--token", credentials.join_token)
    cluster.swarmpy(second, *args, *cluster._flags(second))
    cluster.members.append(second)
    wait_for_tasks(cluster, first, {"shop_agent": 2})
    leave(cluster, second)


def leave(cluster, host):
    cluster.swarmpy(host, "leave", "--force", "--state-dir", str(cluster.state_dir(host)))


def check_the_backup_of_the_release_is_restored_whole(cluster, before):
    first, empty = cluster.hosts
    cluster.stop(first)
    cluster.upgraded.add(empty)
    args = ("restore", str(before.backup), *cluster._flags(empty))
    cluster.swarmpy(empty, *args, stdin=before.recovery_key)
    until(lambda: "second" in cluster.get(empty, 8080), WAIT_S, "the restored swarm serves")
    # A restore replaces the old managers, so their tasks and images are placed again.
    may_change = r"node\.|task\.|(volume|pushed_image)\.\w+\.node_ids|cluster\.\w+\.gossip_keys"
    may_change += r"|repository\.\w+\.owner_id"  # the restored swarm takes it over
    assert lost_from_store(before.rows, cluster.rows(empty), may_change=may_change) == []
    leave(cluster, empty)


def check_state_is_intact(cluster, credentials, before):
    check_every_row_is_intact_after_the_upgrade(cluster, before)
    check_node_inspect_shows_the_capabilities(cluster, before)
    check_a_secret_from_the_release_stays_write_only(cluster, before)
    if before.rows.stack_variables:
        check_a_stored_variable_stays_readable(cluster)
    check_an_account_credential_from_the_release_still_works(cluster, credentials)


@pytest.mark.parametrize("release", RELEASES)
def test_the_state_of_a_release_can_be_changed_and_restored(cluster, release, tmp_path):
    credentials, before = fill_and_upgrade(cluster, release, tmp_path)
    api = api_of(cluster, credentials)
    check_the_swarm_held_every_kind_of_object(before, release)
    check_state_is_intact(cluster, credentials, before)
    if release == LATEST:
        check_its_rest_routes_and_metrics_are_still_served(cluster, credentials, before)
    check_deploying_the_same_files_restarts_nothing(cluster, before)
    check_a_replaced_pod_keeps_its_volumes(cluster, before, tmp_path)
    check_migrated_workloads_are_scaled(cluster, api)
    check_every_kind_of_migrated_object_is_patched(cluster, credentials, api)
    check_every_kind_of_migrated_object_is_deleted(cluster, api)
    check_a_stack_rolls_back_to_a_revision_that_the_release_stored(cluster)
    check_a_released_worker_joins_with_a_token_from_before_the_upgrade(cluster, credentials)
    check_the_backup_of_the_release_is_restored_whole(cluster, before)
