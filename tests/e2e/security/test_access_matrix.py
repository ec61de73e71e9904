"""Role x API x operation x namespace against a real daemon, with impersonation and the audit log.

docs/operations/security.md has the same table. tests/access covers every RPC and route in-process.
"""

import http.client
import io
import json
import ssl
import subprocess
from contextlib import closing, nullcontext
from urllib.parse import urlencode

import pytest
from websockets.exceptions import InvalidStatus

from swarmpy import SyncClient
from swarmpy.errors import PermissionDenied
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_DENIED, AuditQuery
from swarmpy.pb.control_pb2 import ObjectName
from tests.e2e.cluster import until
from tests.e2e.kubernetes.test_kubernetes_api import KUBECTL
from tests.e2e.loopback import loopback_swarm
from tests.e2e.secure_websocket import connect
from tests.support.conformance.volume_data import plain_tar

pytestmark = pytest.mark.timeout(300)

OWN, FOREIGN = "own", "foreign"
READ = {"list pods", "read logs"}
EDIT = {*READ, "list secrets", "create", "delete", "scale", "exec", "mount secret"}
EVERYTHING = {*EDIT, "bind role"}
ALLOWED = {
    "none": {OWN: set(), FOREIGN: set()},
    "view": {OWN: READ, FOREIGN: set()},
    "edit": {OWN: EDIT, FOREIGN: set()},
    "admin": {OWN: EDIT, FOREIGN: set()},
    "cluster-admin": {OWN: EVERYTHING, FOREIGN: EVERYTHING},
}
CANARY = "the-secret-value"
RBAC = "rbac.authorization.k8s.io/v1"


def resource(kind, name, namespace=None, version="v1", **content):
    metadata = {"name": name, **({"namespace": namespace} if namespace else {})}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **content}


def deployment(name, namespace, replicas, **container):
    container = {"name": "c", "image": "process", "command": ["sleep", "600"], **container}
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
    return resource("Deployment", name, namespace, "apps/v1", spec=spec)


def binding(name, namespace, role, account):
    return resource(
        "RoleBinding" if namespace else "ClusterRoleBinding",
        name,
        namespace,
        RBAC,
        roleRef={"kind": "ClusterRole", "name": role},
        subjects=[{"kind": "ServiceAccount", "name": account, "namespace": OWN}],
    )


def request_for(*objects):
    return load_objects([("test", "\n---\n".join(map(json.dumps, objects)))]).builder.request()


class Setup:
    def __init__(self, swarm, admin):
        self.swarm, self.admin, self.address = swarm, admin, swarm.address(1)

    def identity(self, role):
        path = self.swarm.root / f"{role}.pem"
        if not path.exists():
            path.write_bytes(self.admin.certify_account(f"{OWN}_{role}").pem)
        return path

    def pod(self, namespace):
        """Return the name and task id of the namespace's pod."""
        [pod] = json.loads(
            self.swarm.swarmpy(1, "get", "pods", "-n", namespace, "-o", "json").stdout
        )["items"]
        return pod["metadata"]["name"], pod["metadata"]["uid"]


@pytest.fixture(scope="module")
def setup():
    with loopback_swarm() as swarm:
        swarm.init(1)
        with SyncClient.connect(swarm.host(1)) as admin:
            objects = [resource("ServiceAccount", role, OWN) for role in ALLOWED]
            objects += [binding(role, OWN, role, role) for role in ("view", "edit", "admin")]
            objects.append(binding("root", None, "cluster-admin", "cluster-admin"))
            for namespace in (OWN, FOREIGN):
                objects.append(deployment("web", namespace, 1))
                objects.append(resource("Secret", "pw", namespace, stringData={"pw": CANARY}))
            admin.apply_objects(request_for(*objects))
            until(lambda: len(swarm.task_pids(1)) == 2, 60, "both pods run")
            for namespace in (OWN, FOREIGN):
                swarm.swarmpy(1, "rollout", "status", "deployment/web", "-n", namespace)
            yield Setup(swarm, admin)


def grpc_operations(setup, role, namespace, name):
    """Yield each operation as a function that raises PermissionDenied if it is denied."""
    _, task = setup.pod(namespace)
    with SyncClient.connect(f"{setup.address}:2378", identity=setup.identity(role)) as client:

        def listing(table, kind):
            question = AccessQuestion(verb="list", resource=kind, namespace=namespace)
            with closing(client.watch([table], reads=[question])) as changes:
                assert next(changes).rows

        def apply(one):
            client.apply_objects(request_for(one))

        def mount_secret():
            """A pod in the account's own namespace refers to a secret of `namespace`."""
            request = request_for(deployment(name, OWN, 0))
            container = request.stacks[0].services[0].task.containers[0]
            container.secrets.add(name=f"{namespace}_pw", target="/pw")
            client.apply_objects(request)

        doomed = ObjectName(kind="config", name=f"{namespace}_{name}-old")
        yield "list pods", lambda: listing("tasks", "pods")
        yield "list secrets", lambda: listing("secrets", "secrets")
        yield "read logs", lambda: list(client.logs(task))
        yield "exec", lambda: list(client.exec(task, ["true"]))
        yield "scale", lambda: client.scale(f"{namespace}_web", 1)
        yield "create", lambda: apply(resource("ConfigMap", name, namespace))
        yield "delete", lambda: client.delete_objects([doomed])
        yield "bind role", lambda: apply(binding(name, namespace, "view", "nobody"))
        yield "mount secret", mount_secret


def rest_operations(setup, role, namespace, name):
    pod, _ = setup.pod(namespace)
    context = ssl.create_default_context(cafile=setup.identity(role))
    context.check_hostname = False
    context.load_cert_chain(setup.identity(role))

    def call(method, path, body=None, content_type="application/json"):
        with closing(http.client.HTTPSConnection(setup.address, 6443, context=context)) as server:
            server.request(method, path, body and json.dumps(body), {"Content-Type": content_type})
            response = server.getresponse()
            text = response.read().decode()
        if response.status == 403:
            raise PermissionDenied(text)
        assert response.status in {200, 201}, text

    def run():
        url = f"wss://{setup.address}:6443{core}/pods/{pod}/exec?command=true&stdout=true"
        try:
            with connect(url, ssl=context, subprotocols=["v4.channel.k8s.io"], proxy=None) as ws:
                status = json.loads(list(ws)[-1][1:])
        except InvalidStatus as error:
            status = json.loads(error.response.body)
        if status.get("code") == 403:
            raise PermissionDenied(status["message"])
        assert status["status"] == "Success", status

    core, apps = f"/api/v1/namespaces/{namespace}", f"/apis/apps/v1/namespaces/{namespace}"
    scale = ({"spec": {"replicas": 1}}, "application/merge-patch+json")
    bound = binding(name, namespace, "view", "nobody")
    mounting = deployment(name, namespace, 0, envFrom=[{"secretRef": {"name": "pw"}}])
    yield "list pods", lambda: call("GET", f"{core}/pods")
    yield "list secrets", lambda: call("GET", f"{core}/secrets")
    yield "read logs", lambda: call("GET", f"{core}/pods/{pod}/log")
    yield "exec", run
    yield "scale", lambda: call("PATCH", f"{apps}/deployments/web/scale", *scale)
    yield "create", lambda: call("POST", f"{core}/configmaps", resource("ConfigMap", name))
    yield "delete", lambda: call("DELETE", f"{core}/configmaps/{name}-old")
    yield (
        "bind role",
        lambda: call("POST", f"/apis/{RBAC}/namespaces/{namespace}/rolebindings", bound),
    )
    yield "mount secret", lambda: call("POST", f"{apps}/deployments", mounting)


@pytest.mark.parametrize("namespace", [OWN, FOREIGN])
@pytest.mark.parametrize("api", ["grpc", "kubernetes"])
@pytest.mark.parametrize("role", ALLOWED)
def test_a_role_allows_exactly_its_operations_and_denials_are_audited(setup, role, api, namespace):
    name = f"{role}-{api}-{namespace}"
    setup.admin.apply_objects(request_for(resource("ConfigMap", f"{name}-old", namespace)))
    operations = {"grpc": grpc_operations, "kubernetes": rest_operations}[api]
    allowed, tried = set(), set()

    def denials():
        query = AuditQuery(user=f"{OWN}:{role}", outcome=AUDIT_OUTCOME_DENIED, limit=1000)
        return [one for one in setup.admin.audit_entries(query).entries if one.api == api]

    for operation, attempt in operations(setup, role, namespace, name):
        tried.add(operation)
        before = len(denials())
        try:
            attempt()
        except PermissionDenied:
            assert len(denials()) == before + 1, operation
        else:
            allowed.add(operation)
    assert (tried, allowed) == (EVERYTHING, ALLOWED[role][namespace])


@pytest.mark.parametrize("namespace", [OWN, FOREIGN])
@pytest.mark.parametrize("role", ALLOWED)
def test_only_roles_that_may_exec_can_back_up_and_restore_volumes(setup, role, namespace):
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    declared = resource("PersistentVolumeClaim", role, namespace, spec=claim)
    setup.admin.apply_objects(request_for(declared))
    volume, is_allowed = f"{namespace}_{role}", "exec" in ALLOWED[role][namespace]
    with SyncClient.connect(f"{setup.address}:2378", identity=setup.identity(role)) as client:
        for verb, call in (("restore", client.restore_volume), ("backup", client.backup_volume)):
            denied = pytest.raises(PermissionDenied, match=f"persistentvolumeclaims/{verb}")
            with nullcontext() if is_allowed else denied:
                call(volume, io.BytesIO(plain_tar({"file": b"data"})))
            query = AuditQuery(user=f"{OWN}:{role}", verb=verb, object=f"volume/{volume}")
            outcome = setup.admin.audit_entries(query).entries[-1].outcome
            assert (outcome == AUDIT_OUTCOME_DENIED) != is_allowed


def test_removing_a_role_binding_ends_its_exec_sessions(setup):
    account = resource("ServiceAccount", "leaver", OWN)
    setup.admin.apply_objects(request_for(account, binding("leaver", OWN, "edit", "leaver")))
    (pod, task), identity = setup.pod(OWN), setup.identity("leaver")
    command = ["sh", "-c", "echo started; sleep 600"]
    context = ssl.create_default_context(cafile=identity)
    context.check_hostname = False
    context.load_cert_chain(identity)
    query = urlencode({"command": command, "stdout": "true"}, doseq=True)
    url = f"wss://{setup.address}:6443/api/v1/namespaces/{OWN}/pods/{pod}/exec?{query}"
    with (
        SyncClient.connect(f"{setup.address}:2378", identity=identity) as client,
        connect(url, ssl=context, subprotocols=["v4.channel.k8s.io"], proxy=None) as socket,
    ):
        outputs = client.exec(task, command)
        assert next(filter(None, (output.stdout for output in outputs))) == b"started\n"
        assert any(b"started" in message for message in socket)
        setup.admin.delete_objects([ObjectName(kind="role binding", name=f"{OWN}_leaver")])
        with pytest.raises(PermissionDenied, match="may not create pods/exec"):
            list(outputs)
        assert json.loads(list(socket)[-1][1:])["code"] == 403


@pytest.fixture
def kubectl(setup, tmp_path):
    if not KUBECTL:
        pytest.skip("no kubectl here: apt-get install kubernetes-client")

    def run(role, *args):
        config = tmp_path / role
        token = setup.swarm.swarmpy(1, "create", "token", role, "-n", OWN, "--kubeconfig")
        config.write_text(token.stdout)
        argv = [KUBECTL, f"--kubeconfig={config}", f"--cache-dir={tmp_path}/cache", *args]
        result = subprocess.run(argv, capture_output=True, text=True, timeout=90, check=False)
        return result.returncode, result.stdout + result.stderr

    return run


def test_kubectl_impersonates_and_lists_rules(setup, kubectl):
    nobody, edit = (f"--as=system:serviceaccount:{OWN}:{name}" for name in ("nobody", "edit"))
    code, output = kubectl("cluster-admin", "auth", "can-i", "get", "secrets", nobody)
    assert (code, output.split()[0]) == (1, "no"), output
    assert kubectl("cluster-admin", "auth", "can-i", "get", "secrets", edit) == (0, "yes\n")
    code, output = kubectl("cluster-admin", "create", "serviceaccount", "by-nobody", nobody)
    assert (code, "nobody may not" in output) == (1, True), output
    assert kubectl("cluster-admin", "create", "serviceaccount", "by-edit", edit)[0] == 0
    code, output = kubectl("view", "get", "secrets", edit)
    assert (code, "may not impersonate" in output) == (1, True), output
    code, output = kubectl("view", "auth", "can-i", "--list")
    assert (code, "pods" in output, "secrets" in output) == (0, True, False), output

    [entry] = setup.swarm.json(1, "audit", "--object", "account/own_by-edit", "--verb", "apply")
    assert entry["user"] == f"system:serviceaccount:{OWN}:cluster-admin"
    assert entry["impersonated_user"] == f"system:serviceaccount:{OWN}:edit"
    assert (entry["api"], entry["outcome"]) == ("kubernetes", "succeeded")
    assert entry["source"].startswith("127.")


def test_swarmpy_kubectl_impersonates_and_lists_rules(setup):
    swarmpy, view = setup.swarm.swarmpy, f"--as=system:serviceaccount:{OWN}:view"
    assert "web" in swarmpy(1, "get", "pods", "-n", OWN, view).stdout
    assert "may not" in swarmpy(1, "delete", "secret", "pw", "-n", OWN, view, code=1).stderr
    assert "needs a user name" in swarmpy(1, "get", "pods", "--as-group", "ops", code=2).stderr
    assert "[get list watch]" in swarmpy(1, "auth", "can-i", "--list", "-n", OWN, view).stdout


def test_the_audit_log_has_execs_and_anonymous_requests_but_no_secret_value(setup):
    swarm, (_, task) = setup.swarm, setup.pod(OWN)
    list(setup.admin.exec(task, ["echo", CANARY]))
    rows = swarm.json(1, "audit", "--verb", "exec", "--source", "local", "--since", "10m")
    assert [(row["outcome"], *row["objects"]) for row in rows] == [
        ("started", "task/own_web.1"),
        ("succeeded", "task/own_web.1"),
    ]
    url = f"https://{setup.address}:6443/api/v1/secrets"
    subprocess.run(["curl", "-sk", "--noproxy", "*", url], check=True, capture_output=True)
    assert "/api/v1/secrets" in swarm.swarmpy(1, "audit", "--user", "anonymous").stdout
    files = list((swarm.dir(1) / "audit").iterdir())
    assert len(files) == 2
    assert not any(CANARY in path.read_text() for path in files)
