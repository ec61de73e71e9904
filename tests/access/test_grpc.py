"""Who may call each RPC. A new one fails until it has a row here."""

import importlib
import json
import pkgutil

import grpc
import pytest
from google.protobuf.message_factory import GetMessageClass

from swarmpy import pb
from swarmpy.errors import PermissionDenied, SwarmPyError, TokenRefused
from swarmpy.manager.api.workloads import tasks
from swarmpy.manager.auth.visibility import RESPONSE_FILTERS
from swarmpy.pb.control_pb2 import KubernetesWrite
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.access.matrix import ANYONE, CLUSTER, DENIED, compose, matrix
from tests.support import builders

pytestmark = pytest.mark.slow

SERVICES = {
    service.name: service
    for module in pkgutil.iter_modules(pb.__path__)
    if module.name.endswith("_pb2")
    for service in importlib.import_module(
        f"swarmpy.pb.{module.name}"
    ).DESCRIPTOR.services_by_name.values()
}
FOR_NODES = ("Audit", "Dispatcher", "MetricFiles", "Monitoring")
"""No account may call any of their methods."""
ON_THE_SOCKET = ("Local",)
"""These are not served on the network."""


def rows(smallest, names, request=lambda _ns: {}):
    return dict.fromkeys(names.split(), (smallest, request))


def named(field, name):
    return lambda ns: {field: f"{ns}_{name}"}


def file(name):
    return lambda ns: {"spec": {"name": f"{ns}_{name}", "data": b"new"}}


def balancer(name):
    spec = {"selector": {"a": "c"}, "ports": [{"port": 80}]}
    return lambda ns: {"spec": {"name": f"{ns}_{name}", **spec}}


def config_map(ns):
    text = f'{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{"name":"x","namespace":"{ns}"}}}}'
    write = {"kind": "ConfigMap", "namespace": ns, "name": "x", "json": text.encode()}
    return {"writes": [write], "dry_run": True}


def widget(ns):
    metadata = {"name": "x", "namespace": ns}
    data = json.dumps({"apiVersion": "a.example/v1", "kind": "Widget", "metadata": metadata})
    return {"kind": "Widget", "api_version": "a.example/v1", "objects": [data.encode()]}


async def define_widgets(swarm):
    group, kind, name = "apiextensions.k8s.io", "CustomResourceDefinition", "widgets.a.example"
    spec = {
        "group": "a.example",
        "scope": "Namespaced",
        "names": {"kind": "Widget", "plural": "widgets"},
        "versions": [{"name": "v1", "served": True, "storage": True}],
    }
    obj = {"apiVersion": f"{group}/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    write = KubernetesWrite(group=group, kind=kind, name=name, json=json.dumps(obj).encode())
    await swarm.administrator.write_kubernetes_objects([write])
    swarm.save()


def cron_job(ns, name):
    spec = compose(ns).cron_jobs[0]
    spec.name = f"{ns}_{name}"
    return spec


EXPECTED = {
    **rows(
        CLUSTER,
        """GetCluster UpdateCluster GetUnlockKey RotateUnlockKey GetBackup RotateCa ListAuditEntries
        CreateToken ListTokens RevokeToken CertifyAccount ListCredentials RevokeCredential
        ListNodes GetNode UpdateNode RemoveNode Rebalance GetDiskUsage PruneNodes ExplainNetwork
        ListPools RemovePool AdvanceReboot
        NodeWhatIf LoginRegistry ListRegistries LogoutRegistry GetIngress ExplainUrl
        AddRepository ListRepositories VerifyRepository RemoveRepository
        AddReceiver ListReceivers TestReceiver RemoveReceiver
        SetSso GetSso RemoveSso""",
    ),
    **rows(CLUSTER, "MoveVolume FailoverVolume CancelVolumeMove", named("volume", "db")),
    **rows(CLUSTER, "CreateAccountToken", lambda ns: {"namespace": ns, "account": "admin"}),
    **rows(CLUSTER, "HandOverData", lambda ns: {"stack": ns}),
    **rows(CLUSTER, "CheckToken"),
    **rows(
        "admin", "CheckSubjectAccess", lambda ns: {"local": True, "question": {"namespace": ns}}
    ),
    # These need a ticket or an invitation, which no role replaces.
    **rows(CLUSTER, "RevokeDashboardTicket AcceptInvitation"),
    **rows(
        ANYONE,
        """GetCapabilities GetHealth CheckAccess CreateDashboardLink Watch ListStacks ListServices
        ListTasks MeasureTasks ListCronJobs ListConfigs ListSecrets ListNetworks ListVolumes
        ListLoadBalancers ListRoutes ListEvents ListPushedImages ListUsers ListEffects""",
    ),
    **rows("view", "GetStack ListStackRevisions ListGitSources", lambda ns: {"stack": ns}),
    **rows("view", "GetService ListRevisions GetMetricHistory", named("service", "web")),
    **rows("view", "Explain Logs", named("target", "web")),
    **rows("view", "GetTask", lambda ns: {"task": f"{ns}-task"}),
    **rows("view", "GetCronJob", named("cron_job", "nightly")),
    **rows("view", "GetConfig", named("config", "conf")),
    **rows("edit", "PruneDivergedCopies", named("volume", "db")),
    **rows("view", "GetVolume ListVolumeSnapshots", named("volume", "db")),
    **rows("view", "GetLoadBalancer", named("load_balancer", "lb")),
    **rows("view", "GetRoute GetAccessLog", lambda ns: {"route": compose(ns).routes[0].name}),
    **rows("edit", "DeployStack", lambda ns: {"spec": compose(ns)}),
    **rows("edit", "FollowStack", lambda ns: {"stack": ns, "spec": {"url": "git://a.example/x"}}),
    **rows("view", "ListStackVariables", lambda ns: {"stack": ns}),
    **rows("edit", "ReadStackVariables", lambda ns: {"stack": ns}),
    **rows("edit", "UpdateStackVariables", lambda ns: {"stack": ns, "values": {"A": "b"}}),
    **rows("view", "ListRestorePoints", lambda ns: {"stack": ns}),
    **rows("edit", "BackupStack", lambda ns: {"stack": ns}),
    **rows("edit", "RestoreStack CancelStackRestore", lambda ns: {"stack": ns}),
    **rows("edit", "SetStopped", lambda ns: {"stack": ns, "stopped": True}),
    **rows("edit", "RemoveStack", lambda ns: {"stack": ns, "volumes": True}),
    **rows(
        "edit",
        """ScaleService RollbackService PauseService ResumeService PromoteService RestartService
        RemoveService""",
        named("service", "web"),
    ),
    **rows("edit", "CreateService", lambda ns: {"spec": builders.service_spec(f"{ns}_new")}),
    **rows(
        "edit",
        "UpdateService",
        lambda ns: {"service": f"{ns}_web", "spec": builders.service_spec(f"{ns}_web")},
    ),
    **rows("edit", "CreateCronJob", lambda ns: {"spec": cron_job(ns, "new")}),
    **rows(
        "edit",
        "UpdateCronJob",
        lambda ns: {"cron_job": f"{ns}_nightly", "spec": cron_job(ns, "nightly")},
    ),
    **rows("edit", "RunCronJob RemoveCronJob", named("cron_job", "nightly")),
    **rows("edit", "RemoveTask UpdateTask", lambda ns: {"task": f"{ns}-task"}),
    **rows("edit", "Proxy", lambda ns: {"namespace": ns, "name": "none", "method": "GET"}),
    **rows("edit", "PortForward", lambda ns: {"task": f"{ns}-task", "port": 1}),
    **rows("edit", "Exec", lambda ns: {"start": {"task_id": f"{ns}-task", "argv": ["true"]}}),
    **rows("edit", "RunTask", lambda ns: {"start": {"target": f"{ns}_web", "container": "none"}}),
    **rows("edit", "CreateConfig CreateSecret", file("new")),
    **rows(
        "edit",
        "BatchCreateConfigs BatchCreateSecrets",
        lambda ns: {"specs": [file("new")(ns)["spec"]]},
    ),
    **rows("edit", "UpdateConfig", file("conf")),
    **rows("edit", "UpdateSecret", file("key")),
    **rows("edit", "RemoveConfig RelabelFile", named("config", "conf")),
    **rows("edit", "GetSecret RemoveSecret", named("secret", "key")),
    **rows("edit", "CreateNetwork CreateVolume", lambda ns: {"spec": {"name": f"{ns}_new"}}),
    **rows("edit", "RemoveNetwork", named("network", "default")),
    **rows("edit", "RemoveVolume ReattachVolume BackupVolume RestoreVolume", named("volume", "db")),
    **rows("edit", "DownloadBackupOutput", named("volume", "db")),
    **rows("edit", "SnapshotVolume RestoreSnapshot CancelVolumeRestore", named("volume", "db")),
    **rows("edit", "CreateLoadBalancer", balancer("new")),
    **rows("edit", "UpdateLoadBalancer", balancer("lb")),
    **rows("edit", "RemoveLoadBalancer", named("load_balancer", "lb")),
    **rows("edit", "ResolveImages", lambda ns: {"namespace": ns, "images": ["app:1"]}),
    **rows("edit", "PushImage", lambda ns: {"start": {"namespace": ns, "name": "app:2"}}),
    **rows("edit", "RemovePushedImage", lambda ns: {"namespace": ns, "name": "app:1"}),
    **rows("edit", "ApplyObjects", lambda ns: {"stacks": [compose(ns)]}),
    **rows(
        "edit", "DeleteObjects", lambda ns: {"objects": [{"kind": "service", "name": f"{ns}_web"}]}
    ),
    **rows("edit", "WriteKubernetesObjects", config_map),
    **rows(CLUSTER, "ConvertKubernetesObjects", widget),  # no built-in role names its resource
    **rows("admin", "AddUser", lambda ns: {"namespace": ns, "name": "new", "role": "edit"}),
    **rows("admin", "RemoveUser", lambda ns: {"namespace": ns, "name": "guest"}),
}
"""Method of Control -> the smallest role, and its request for an object of a namespace."""


async def call(channel, method, account_id, fields, retries=20):
    """Return DENIED, or the first response, or the error of a call that was authorized."""
    kinds = (
        "stream" if flag else "unary" for flag in (method.client_streaming, method.server_streaming)
    )
    multicallable = getattr(channel, "_".join(kinds))(
        f"/{method.containing_service.full_name}/{method.name}",
        response_deserializer=GetMessageClass(method.output_type).FromString,
    )
    request = GetMessageClass(method.input_type)(**fields).SerializeToString()
    sent = multicallable(
        iter([request]) if method.client_streaming else request,
        metadata=[("who", f"account:{account_id}")],
    )
    try:
        with convert_grpc_errors():
            return await (sent.read() if method.server_streaming else sent)
    except PermissionDenied, TokenRefused:
        return DENIED
    except SwarmPyError as error:
        # gRPC loses the status of a stream that the server ends during a write.
        if retries and "while the request was being sent" in error.message:
            return await call(channel, method, account_id, fields, retries - 1)
        return error
    finally:
        sent.cancel()


def test_every_service_and_method_has_an_expected_result():
    assert SERVICES.keys() == {"Control", *FOR_NODES, *ON_THE_SOCKET}
    assert set(SERVICES["Control"].methods_by_name) == EXPECTED.keys()


async def test_each_role_may_call_exactly_its_methods(monkeypatch):
    monkeypatch.setattr(tasks, "SAMPLE_INTERVAL_S", 0)
    methods = [(SERVICES["Control"].methods_by_name[name], *row) for name, row in EXPECTED.items()]
    methods += (
        (method, CLUSTER, lambda _ns: {}) for name in FOR_NODES for method in SERVICES[name].methods
    )
    async with (
        matrix(stores_kubernetes_objects=True) as swarm,
        grpc.aio.insecure_channel(swarm.address) as channel,
    ):
        await define_widgets(swarm)
        for method, smallest, request in methods:

            async def attempt(role, ns, method=method, request=request):
                return await call(channel, method, swarm.account_id(role), request(ns))

            await swarm.check(method.name, smallest, attempt)


async def test_a_listing_without_its_filter_fails_the_matrix(monkeypatch):
    monkeypatch.delitem(RESPONSE_FILTERS, "ListServices")

    async def check():
        async with matrix() as swarm:
            await swarm.check(
                "ListServices", ANYONE, lambda role, _: swarm.clients[role].services()
            )

    with pytest.raises(AssertionError, match="ListServices as none in own"):
        await check()
