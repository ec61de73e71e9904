"""Short scenarios whose results are compared between the two servers.

A probe's title is the first cell of its row in the table of differences, if it has one.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from tests.kubernetes.reference.client import (
    APPLY,
    JSON,
    MERGE,
    STRATEGIC,
    Reply,
    Server,
    manifest,
)
from tests.kubernetes.reference.sequences import DEFINITIONS, GROUP, definition

POD = {"containers": [{"name": "main", "image": "app:1"}], "nodeSelector": {"no-such": "node"}}
LABELS = {"app": "probe"}
PORTS = {"selector": LABELS, "ports": [{"port": 80}]}
WORKLOAD = {
    "replicas": 0,
    "selector": {"matchLabels": LABELS},
    "template": {"metadata": {"labels": LABELS}, "spec": POD},
}
KINDS = {
    "ConfigMap": ("v1", "configmaps", {}),
    "Deployment": ("apps/v1", "deployments", {"spec": WORKLOAD}),
    "Endpoints": ("v1", "endpoints", {}),
    "Event": ("v1", "events", {"reason": "Probed", "type": "Normal"}),
    "Gadget": (f"{GROUP}/v1", "gadgets", {"spec": {"size": 2, "color": "red"}}),
    "Pod": ("v1", "pods", {"spec": POD}),
    "Secret": ("v1", "secrets", {}),
    "Service": ("v1", "services", {"spec": PORTS}),
    "ServiceAccount": ("v1", "serviceaccounts", {}),
    "StatefulSet": ("apps/v1", "statefulsets", {"spec": WORKLOAD}),
}
"""Kind -> its API version, its plural, and the fields of a valid object."""


@dataclass(frozen=True)
class Api:
    """A server, and an empty namespace on it."""

    send: Server
    namespace: str

    def path(self, kind: str, *rest: str) -> str:
        version, plural, _ = KINDS[kind]
        root = "apis" if "/" in version else "api"
        return "/".join([f"/{root}/{version}/namespaces/{self.namespace}/{plural}", *rest])

    def create(self, kind: str, name: str = "a", query: str = "", **fields: Any) -> Reply:
        version, _, valid = KINDS[kind]
        return self.send(
            "POST", self.path(kind) + query, manifest(version, kind, name, **valid | fields)
        )

    def get(self, kind: str, *rest: str) -> Reply:
        return self.send("GET", self.path(kind, *rest))

    def patch(self, kind: str, name: str, body: Any, content_type: str = MERGE) -> Reply:
        return self.send("PATCH", self.path(kind, name), body, content_type)

    def names(self, kind: str, query: str) -> Any:
        reply = self.send("GET", f"{self.path(kind)}?{query}")
        return reply.code, [item["metadata"]["name"] for item in reply.body.get("items", ())]

    def changes(self, query: str) -> list[Any]:
        """Create a last ConfigMap, and return the events that a watch reports before it."""
        self.create("ConfigMap", "z")
        events = self.send.watch(self.path("ConfigMap"), query, lambda one: _name(one) == "z")
        return [(one["type"], _name(one), one["object"].get("data")) for one in events]


def _name(event: Any) -> str:
    return event["object"]["metadata"].get("name", "")


PROBES: dict[str, Callable[[Api], Any]] = {}


def probe(title: str) -> Callable[[Callable[[Api], Any]], None]:
    def register(function: Callable[[Api], Any]) -> None:
        assert title not in PROBES
        PROBES[title] = function

    return register


# --- lists and watches


@probe("Watch from the version of a create, a get or a list")
def _(api: Api) -> Any:
    versions = [api.create("ConfigMap").version, api.get("ConfigMap").version]
    for value in "123":
        api.patch("ConfigMap", "a", {"data": {"n": value}})
    versions.append(api.get("ConfigMap", "a").version)
    api.create("ConfigMap", "b")
    api.send("DELETE", api.path("ConfigMap", "b"))
    return [api.changes(f"resourceVersion={version}") for version in versions]


@probe("Paginated list")
def _(api: Api) -> Any:
    for name in "abc":
        api.create("ConfigMap", name)
    first = api.send("GET", api.path("ConfigMap") + "?limit=2")
    api.create("ConfigMap", "d")
    token = first.body["metadata"].get("continue", "")
    return first.outcome(), api.names("ConfigMap", f"limit=2&continue={token}")


@probe("List at an exact version")
def _(api: Api) -> Any:
    api.create("ConfigMap")
    version = api.get("ConfigMap").version
    api.create("ConfigMap", "b")
    return api.names("ConfigMap", f"resourceVersionMatch=Exact&resourceVersion={version}")


@probe("Metadata only")
def _(api: Api) -> Any:
    api.create("ConfigMap", data={"a": "b"})
    accept = "application/json;g=meta.k8s.io;v=v1;as=PartialObjectMetadata"
    one = api.send("GET", api.path("ConfigMap", "a"), accept=accept).body
    many = api.send("GET", api.path("ConfigMap"), accept=f"{accept}List").body
    return sorted(one), one["kind"], many["kind"], [sorted(item) for item in many["items"]]


@probe("Protobuf responses")
def _(api: Api) -> Any:
    accept = "application/vnd.kubernetes.protobuf"
    return api.send("GET", api.path("ConfigMap"), accept=accept).content_type


@probe("Field selectors")
def _(api: Api) -> Any:
    api.create("Gadget")
    return api.names("Gadget", "fieldSelector=spec.size%3D2")


@probe("Extra fields")
def _(api: Api) -> Any:
    api.create("ConfigMap")
    api.create("Deployment")
    (item,) = api.get("ConfigMap").body["items"]
    return sorted(item), sorted(item["metadata"]), api.get("Deployment", "a", "scale").body["spec"]


# --- writes


@probe("Unknown fields")
def _(api: Api) -> Any:
    replies = [
        api.create("ConfigMap", newer=1),
        api.create("Gadget", spec={"newer": 1}),
        api.patch("Gadget", "a", {"extra": {"a": 1}}),
        api.create("ConfigMap", "b", "?fieldValidation=Strict", newer=1),
    ]
    return [(reply.outcome(), reply.warnings) for reply in replies]


@probe("Long names")
def _(api: Api) -> Any:
    limits = {"ConfigMap": 253, "Secret": 253, "ServiceAccount": 253, "Service": 63}
    codes = [
        api.create(kind, "x" * (n + more)).code for kind, n in limits.items() for more in (0, 1)
    ]
    return codes, api.create("Deployment", "x" * 63).code


@probe("Names of workloads")
def _(api: Api) -> Any:
    return api.create("Deployment", "x" * 64).code


@probe("Large objects")
def _(api: Api) -> Any:
    return [
        api.create("ConfigMap", f"a{n}", data={"a": "x" * n}).code for n in (900_000, 1_100_000)
    ]


@probe("Finalizers")
def _(api: Api) -> Any:
    results = []
    for kind in ("ConfigMap", "Deployment", "Pod", "Service"):
        api.create(kind, metadata={"finalizers": ["example.com/hold"]})
        deleted = api.send("DELETE", api.path(kind, "a"))
        held = [
            "deletionTimestamp" in one.body["metadata"] for one in (deleted, api.get(kind, "a"))
        ]
        results.append((held, api.patch(kind, "a", {"metadata": {"finalizers": None}}).code))
    return results


@probe("Missing namespace")
def _(api: Api) -> Any:
    other = Api(api.send, f"{api.namespace}-missing")
    code = other.create("ConfigMap").code
    api.send("DELETE", f"/api/v1/namespaces/{other.namespace}")
    return code


@probe("Update without a version")
def _(api: Api) -> Any:
    api.create("Gadget")
    return api.send(
        "PUT", api.path("Gadget", "a"), manifest(f"{GROUP}/v1", "Gadget", "a")
    ).outcome()


@probe("Field ownership of subresources")
def _(api: Api) -> Any:
    api.create("Gadget")
    scale = manifest("autoscaling/v1", "Scale", "a", spec={"replicas": 3})
    return api.patch("Gadget", "a/scale?fieldManager=other", scale, APPLY).code


@probe("Writes that change nothing")
def _(api: Api) -> Any:
    labeled = manifest(f"{GROUP}/v1", "Gadget", "a", {"labels": {"tier": "db"}})
    api.create("Gadget", metadata={"name": "a", "labels": {"tier": "web"}})
    api.patch("Gadget", "a?fieldManager=a&force=true", labeled, APPLY)
    bare = api.patch("Gadget", "a?fieldManager=a", manifest(f"{GROUP}/v1", "Gadget", "a"), APPLY)
    return api.patch("Gadget", "a", {}).version == bare.version


@probe("Dry run of a create")
def _(api: Api) -> Any:
    body = api.create("Service", query="?dryRun=All").body
    return "clusterIP" in body["spec"], "resourceVersion" in body["metadata"]


@probe("Status codes of some errors")
def _(api: Api) -> Any:
    api.create("ConfigMap")
    unknown = manifest("v1", "ConfigMap", "a", newer=1)
    return [
        api.create("ConfigMap", "b", "?dryRun=yes").code,
        api.patch("ConfigMap", "a?fieldManager=a", unknown, APPLY).code,
        api.patch("ConfigMap", "a", {"metadata": {"uid": "other"}}).code,
    ]


@probe("Unsupported methods and media types")
def _(api: Api) -> Any:
    api.create("ConfigMap")
    body = manifest("v1", "ConfigMap", "a")
    return [
        api.send("PUT", api.path("ConfigMap"), body).outcome(),
        api.patch("ConfigMap", "a", body, JSON).outcome(),
    ]


# --- pods, workloads and Services


@probe("Labels of a pod")
def _(api: Api) -> Any:
    api.create("Pod", metadata={"labels": {"role": "standby"}})
    code = api.patch("Pod", "a", {"metadata": {"labels": {"role": "primary"}}}).code
    return code, api.names("Pod", "labelSelector=role%3Dprimary")


@probe("Ephemeral containers")
def _(api: Api) -> Any:
    api.create("Pod")
    patch = {"spec": {"ephemeralContainers": [{"name": "debug", "image": "app:1"}]}}
    return api.patch("Pod", "a/ephemeralcontainers", patch, STRATEGIC).code


@probe("Reading a status")
def _(api: Api) -> Any:
    return api.create("Deployment").code, api.get("Deployment", "a", "status").code


@probe("Endpoints of a deleted Service")
def _(api: Api) -> Any:
    api.create("Service", spec={"ports": PORTS["ports"]})
    api.create("Endpoints")
    api.send("DELETE", api.path("Service", "a"))
    return api.get("Endpoints", "a").code


@probe("Addresses in Endpoints")
def _(api: Api) -> Any:
    return api.create("Endpoints", subsets=[{"addresses": [{"ip": "240.0.0.1"}]}]).code


@probe("Writing a computed status")
def _(api: Api) -> Any:
    api.create("Pod")
    condition = {"conditions": [{"type": "example.com/gate", "status": "True"}]}
    return api.patch("Pod", "a/status", {"status": condition}, STRATEGIC).code


@probe("Status of a Service")
def _(api: Api) -> Any:
    api.create("Service", spec=PORTS | {"type": "LoadBalancer", "ports": [{"port": 18444}]})
    status = {"loadBalancer": {"ingress": [{"hostname": "balancer.example"}]}}
    return api.patch("Service", "a/status", {"status": status}).body["status"]


@probe("Generation of a Deployment")
def _(api: Api) -> Any:
    api.create("Deployment")
    patch = {"metadata": {"annotations": {"a": "b"}}}
    return api.patch("Deployment", "a", patch).body["metadata"]["generation"]


@probe("Addresses of a new Service")
def _(api: Api) -> Any:
    return api.create("Service", spec=PORTS | {"type": "NodePort"}).outcome()


@probe("Two LoadBalancers on one port")
def _(api: Api) -> Any:
    spec = {"type": "LoadBalancer", "selector": LABELS, "ports": [{"port": 18443}]}
    return [api.create("Service", name, spec=spec).code for name in "ab"]


@probe("Endpoints")
def _(api: Api) -> Any:
    return api.create("Endpoints").outcome()


@probe("Events")
def _(api: Api) -> Any:
    about = {"apiVersion": "v1", "kind": "ConfigMap", "namespace": api.namespace, "name": "a"}
    newer = manifest("events.k8s.io/v1", "Event", "b", regarding=about, reason="R", action="A")
    newer |= {"type": "Normal", "eventTime": "2026-01-01T00:00:00.000000Z"}
    newer |= {"reportingController": "example.com/probe", "reportingInstance": "one"}
    return [
        api.create("Event", involvedObject=about).code,
        api.patch("Event", "a", {"count": 2}, STRATEGIC).body.get("count"),
        api.send("POST", f"/apis/events.k8s.io/v1/namespaces/{api.namespace}/events", newer).code,
    ]


# --- custom resources


@probe("Scale and selectable fields of a custom resource")
def _(api: Api) -> Any:
    api.create("Gadget")
    return [
        api.patch("Gadget", "a/scale", {"spec": {"replicas": 3}}).outcome(),
        api.get("Gadget", "a").outcome(),
        api.names("Gadget", "fieldSelector=spec.color%3Dred"),
        [one["name"] for one in api.send.must("GET", f"/apis/{GROUP}/v1")["resources"]],
    ]


@probe("Apply to a custom resource")
def _(api: Api) -> Any:
    def apply(name: str, **fields: Any) -> Any:
        return api.patch("Gadget", name, manifest(f"{GROUP}/v1", "Gadget", "a", **fields), APPLY)

    return [
        apply("a?fieldManager=one", spec={"ports": [{"name": "one"}]}).outcome(),
        apply("a?fieldManager=two", spec={"ports": [{"name": "two"}]}).outcome(),
        apply("a/status?fieldManager=three", status={"size": 1}).outcome(),
    ]


@probe("CEL rules")
def _(api: Api) -> Any:
    return api.create("Gadget", spec={"size": 9}).code


@probe("Status of a CustomResourceDefinition")
def _(api: Api) -> Any:
    path = f"{DEFINITIONS}/{definition()['metadata']['name']}/status"
    return api.send("PATCH", path, {"status": {"storedVersions": ["v1"]}}, MERGE).code


@probe("Custom resources in OpenAPI")
def _(api: Api) -> Any:
    return f"apis/{GROUP}/v1" in api.send.must("GET", "/openapi/v3")["paths"]


# --- the cluster


@probe("Built-in objects")
def _(api: Api) -> Any:
    roles = ("view", "system:auth-delegator", "system:discovery")
    paths = [
        "/api/v1/namespaces/default/services/kubernetes",
        "/api/v1/namespaces/kube-system",
        "/apis/scheduling.k8s.io/v1/priorityclasses/system-node-critical",
        *(f"/apis/rbac.authorization.k8s.io/v1/clusterroles/{role}" for role in roles),
    ]
    return [bool(api.send("GET", path).body["metadata"].get("uid")) for path in paths]


@probe("Objects of a new namespace")
def _(api: Api) -> Any:
    return api.get("ServiceAccount", "default").code


@probe("Aggregated API servers")
def _(api: Api) -> Any:
    path = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication"
    spec = {"group": "probe.example", "version": "v1"}
    spec |= {"groupPriorityMinimum": 1, "versionPriority": 1}
    service = manifest("apiregistration.k8s.io/v1", "APIService", "v1.probe.example", spec=spec)
    services = "/apis/apiregistration.k8s.io/v1/apiservices?dryRun=All"
    [condition] = api.send("POST", services, service).body["status"]["conditions"]
    return api.send("GET", path).code, condition["status"]


@probe("Reviews")
def _(api: Api) -> Any:
    access = {"user": "nobody", "resourceAttributes": {"verb": "get", "resource": "pods"}}
    results = []
    for group, kind, spec, answer in (
        ("authorization", "SubjectAccessReview", access, "allowed"),
        ("authentication", "TokenReview", {"token": "wrong"}, "authenticated"),
    ):
        body = {"apiVersion": f"{group}.k8s.io/v1", "kind": kind, "spec": spec}
        reply = api.send("POST", f"/apis/{group}.k8s.io/v1/{kind.lower()}s", body)
        results.append((reply.code, reply.ok and bool(reply.body["status"].get(answer))))
    return results


@probe("Health checks and OpenAPI v2")
def _(api: Api) -> Any:
    paths = ("/healthz", "/livez", "/readyz", "/openapi/v2")
    return [api.send("GET", path, accept="*/*").code for path in paths]


@probe("Body of health checks")
def _(api: Api) -> Any:
    return api.send("GET", "/healthz", accept="*/*").body


@probe("`/metrics`")
def _(api: Api) -> Any:
    return api.send("GET", "/metrics", accept="*/*").code


@probe("Issuer discovery")
def _(api: Api) -> Any:
    return api.send("GET", "/.well-known/openid-configuration", accept="*/*").code
