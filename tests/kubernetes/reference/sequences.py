"""Generates seeded sequences of API requests, and finds where two servers answer differently."""

import itertools
import json
import random
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import urlencode

from tests.kubernetes.reference.client import (
    APPLY,
    JSON,
    JSON_PATCH,
    MERGE,
    STRATEGIC,
    Reply,
    Server,
    Servers,
    differences,
    manifest,
    normalized,
)

GROUP = "sequences.example"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
DEFINITION_SPEC = {
    "size": {"type": "integer", "default": 1, "minimum": 0, "maximum": 9},
    "color": {"type": "string", "enum": ["red", "blue"]},
    "note": {"type": "string", "maxLength": 5, "pattern": "^[a-z]*$"},
    "tags": {"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "string"}},
    "ports": {
        "type": "array",
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["name"],
        "items": {
            "type": "object",
            "required": ["name"],
            "properties": {"name": {"type": "string"}, "port": {"type": "integer"}},
        },
    },
}


def definition() -> Any:
    """Return the CustomResourceDefinition of the kind Gadget."""
    rules = [{"rule": "self.size != 9"}]
    schema = {
        "spec": {
            "type": "object",
            "properties": DEFINITION_SPEC,
            "x-kubernetes-validations": rules,
        },
        "status": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
    }
    scale = {
        "specReplicasPath": ".spec.size",
        "statusReplicasPath": ".status.size",
        "labelSelectorPath": ".status.selector",
    }
    version = {
        "name": "v1",
        "served": True,
        "storage": True,
        "selectableFields": [{"jsonPath": ".spec.color"}],
        "subresources": {"status": {}, "scale": scale},
        "schema": {"openAPIV3Schema": {"type": "object", "properties": schema}},
    }
    names = {"kind": "Gadget", "plural": "gadgets"}
    return manifest(
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        f"gadgets.{GROUP}",
        spec={"group": GROUP, "scope": "Namespaced", "names": names, "versions": [version]},
    )


def some(rng: random.Random, **choices: Any) -> Any:
    """Return about half of the keys, each with one of its values."""
    return {key: rng.choice(values) for key, values in choices.items() if rng.random() < 0.5}


def _deployment(rng: random.Random) -> Any:
    container = {"name": "main", "image": rng.choice(["app:1", "app:2"])} | some(
        rng,
        env=[[{"name": "A", "value": "1"}], [{"name": "B"}, {"name": "A", "value": "2"}]],
        args=[["x"], ["y", "z"]],
        resources=[{"limits": {"cpu": "0.5"}}, {"requests": {"memory": "64Mi"}}],
    )
    pod = {"containers": [container], "nodeSelector": {"no-such": "node"}}
    labels = {"app": rng.choice("aaaaaaab")}
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"replicas": 1, "selector": {"matchLabels": labels}, "template": template}
    return {"spec": spec | some(rng, minReadySeconds=[1, 2], revisionHistoryLimit=[3])}


def _service(rng: random.Random) -> Any:
    ports = [{"name": f"p{n}", "port": n} for n in rng.sample([80, 81, 82], rng.randint(1, 2))]
    return {"spec": {"ports": ports, "selector": {"app": rng.choice("ab")}}}


def _gadget(rng: random.Random) -> Any:
    ports = [[{"name": "a", "port": 1}], [{"name": "b"}, {"name": "a", "port": 2}]]
    spec = some(rng, size=[2, 3], color=["red", "blue"], tags=[["x"], ["y", "x"]], ports=ports)
    return {"spec": spec} | some(rng, status=[{"size": 1}, {"size": 2, "selector": "a=b"}])


@dataclass(frozen=True)
class Kind:
    api_version: str
    name: str
    content: Callable[[random.Random], Any]
    """Returns valid fields besides the metadata."""
    invalid: list[Any]
    """Fields that make an object invalid when they are merged into it."""
    subresources: tuple[str, ...] = ()

    def path(self, namespace: str) -> str:
        root = "apis" if "/" in self.api_version else "api"
        return f"/{root}/{self.api_version}/namespaces/{namespace}/{self.name.lower()}s"


KINDS = [
    Kind(
        "v1",
        "ConfigMap",
        lambda rng: {"data": some(rng, a="12", b="12")} | some(rng, binaryData=[{"c": "AA=="}]),
        [{"data": {"a/b": "1"}}, {"data": []}, {"binaryData": {"c": "?"}}, {"data": {"c": "1"}}],
    ),
    Kind(
        "v1",
        "Secret",
        lambda rng: some(rng, data=[{"a": "MQ=="}, {"b": "Mg=="}], stringData=[{"a": "3"}]),
        [{"data": {"a b": "MQ=="}}, {"type": "kubernetes.io/tls"}, {"data": {"a": "?"}}],
    ),
    Kind(
        "v1",
        "ServiceAccount",
        lambda rng: some(rng, automountServiceAccountToken=[True, False]),
        [{"secrets": "x"}],
    ),
    Kind(
        "v1",
        "Service",
        _service,
        [{"spec": {"ports": [{"port": 70000}]}}, {"spec": {"type": "Other"}}],
    ),
    Kind(
        "apps/v1",
        "Deployment",
        _deployment,
        [{"spec": {"replicas": -1}}, {"spec": {"selector": {"matchLabels": {"other": "x"}}}}],
        ("scale",),
    ),
    Kind(
        "rbac.authorization.k8s.io/v1",
        "Role",
        lambda rng: {
            "rules": [
                {"apiGroups": [""], "resources": ["pods"], "verbs": [rng.choice(["get", "list"])]}
            ]
        },
        [{"rules": [{"apiGroups": [""], "resources": ["pods"]}]}],
    ),
    Kind(
        "coordination.k8s.io/v1",
        "Lease",
        lambda rng: {"spec": some(rng, holderIdentity="ab", leaseDurationSeconds=[5, 15])},
        [{"spec": {"leaseDurationSeconds": 0}}, {"spec": {"renewTime": "now"}}],
    ),
    Kind(
        f"{GROUP}/v1",
        "Gadget",
        _gadget,
        [
            {"spec": {"size": 10}},
            {"spec": {"size": "2"}},
            {"spec": {"color": "green"}},
            {"spec": {"note": "abcdef"}},
            {"spec": {"note": "A"}},
            {"spec": {"tags": ["x", "x"]}},
            {"spec": {"ports": [{"port": 1}]}},
        ],
        ("status", "scale"),
    ),
]
INVALID_METADATA = [
    {"labels": {"a b": "c"}},
    {"labels": {"tier": "-"}},
    {"annotations": {"a/b/c": ""}},
    {"finalizers": ["a b"]},
    {"ownerReferences": [{"apiVersion": "v1", "kind": "ConfigMap", "name": "a", "uid": ""}]},
    {"namespace": "other"},
]
VERSION, OLD_VERSION, UID = "$version", "$old-version", "$uid"
"""Placeholders for values of the named object that differ between the servers."""
OTHER_UID = "00000000-0000-0000-0000-000000000000"


@dataclass(frozen=True)
class Request:
    method: str
    name: str
    """The object that it is about. It is part of the path, except in a POST."""
    body: Any = None
    query: Any = field(default_factory=dict)
    content_type: str = JSON
    subresource: str = ""
    has_fault: bool = False
    """Whether its body is invalid or has a precondition that fails."""


def merged(base: Any, patch: Any) -> Any:
    if not (isinstance(base, dict) and isinstance(patch, dict)):
        return patch
    return base | {key: merged(base.get(key), value) for key, value in patch.items()}


class Generator:
    """Generates requests about two objects of one kind."""

    def __init__(self, kind: Kind, seed: int) -> None:
        self._kind = kind
        self._has_fault = False
        self._counts = itertools.cycle(range(4, 9))
        """kube-apiserver releases the field if a write to `scale` repeats its value."""
        self._rng = random.Random(f"{kind.name} {seed}")

    def requests(self, count: int) -> Iterator[Request]:
        steps = [self._create, self._update, self._patch, self._json_patch, self._apply] * 2
        steps += [self._delete, self._read, self._release]
        steps += [self._subresource] * len(self._kind.subresources)
        yield Request("POST", "a", self._valid("a"))
        for _ in range(count - 1):
            self._has_fault = False
            request = self._rng.choice(steps)(self._rng.choice("aaab"))
            yield replace(request, has_fault=self._has_fault)

    def _rarely(self, *choices: Any) -> Any:
        return self._rng.choice(choices) if self._rng.random() < 0.2 else {}

    def _valid(self, name: str) -> Any:
        rng, kind = self._rng, self._kind
        metadata = some(rng, labels=[{"tier": "web"}, {"tier": "db", "x": ""}])
        metadata |= some(rng, annotations=[{"example.com/note": "1"}])
        metadata |= self._rarely(
            {"finalizers": ["example.com/a"]}, {"finalizers": ["example.com/b"]}
        )
        return manifest(kind.api_version, kind.name, name, metadata, **kind.content(rng))

    def _object(self, name: str) -> Any:
        """Return an object with at most one fault."""
        faults = [
            self._rng.choice(self._kind.invalid),
            {"metadata": self._rng.choice(INVALID_METADATA)},
            {"unknown": 1},
        ]
        fault = self._rarely(*faults)
        self._has_fault = bool(fault)
        return merged(self._valid(name), fault)

    def _conditional(self, name: str) -> Any:
        versions = [{"resourceVersion": one} for one in (VERSION, OLD_VERSION)]
        condition = self._rarely(*versions, {"uid": UID}, {"uid": OTHER_UID})
        self._has_fault = not {OLD_VERSION, OTHER_UID}.isdisjoint(condition.values())
        return (
            merged(self._valid(name), {"metadata": condition}) if condition else self._object(name)
        )

    def _options(self) -> Any:
        validation = [{"fieldValidation": one} for one in ("Strict", "Warn", "Ignore")]
        manager = {"fieldManager": self._rng.choice(["one", "two"])}
        return manager | self._rarely({"dryRun": "All"}) | self._rarely(*validation)

    def _create(self, name: str) -> Request:
        return Request("POST", name, self._object(name), self._options())

    def _update(self, name: str) -> Request:
        body = self._conditional(name)
        if self._kind.name in {"Gadget", "Lease"} or self._rng.random() < 0.5:
            body["metadata"].setdefault("resourceVersion", VERSION)
        return Request("PUT", name, body, self._options())

    def _patch(self, name: str) -> Request:
        body = {k: v for k, v in self._conditional(name).items() if k not in {"apiVersion", "kind"}}
        body = self._rarely({"metadata": {"labels": {"tier": None}}}) or body
        return Request("PATCH", name, body, self._options(), self._rng.choice([MERGE, STRATEGIC]))

    def _json_patch(self, name: str) -> Request:
        operations = [
            {"op": "add", "path": "/metadata/labels", "value": {"tier": "cache"}},
            {"op": "add", "path": "/metadata/labels/y", "value": "1"},
            {"op": "remove", "path": "/metadata/labels/tier"},
            {"op": "test", "path": "/metadata/name", "value": "a"},
            {"op": "copy", "from": "/metadata/name", "path": "/metadata/labels/name"},
        ]
        body = self._rng.sample(operations, self._rng.randint(1, 2))
        return Request("PATCH", name, body, self._options(), JSON_PATCH)

    def _apply(self, name: str) -> Request:
        options = self._options() | some(self._rng, force=["true"])
        body = self._conditional(name)
        if "unknown" in body:
            options.pop("fieldValidation", None)
        return Request("PATCH", name, body, options, APPLY)

    def _release(self, name: str) -> Request:
        return Request("PATCH", name, {"metadata": {"finalizers": None}}, {}, MERGE)

    def _subresource(self, name: str) -> Request:
        rng, subresource = self._rng, self._rng.choice(self._kind.subresources)
        if subresource == "scale":
            counts = [next(self._counts)] * 2 + [-1 if self._kind.name == "Deployment" else 10]
            body = manifest("autoscaling/v1", "Scale", name, spec={"replicas": rng.choice(counts)})
        else:
            status = {"size": rng.randint(0, 2)}
            body = manifest(self._kind.api_version, self._kind.name, name, status=status)
        forms = [("GET", JSON), ("PUT", JSON), ("PATCH", MERGE)]
        forms += [("PATCH", APPLY)] if subresource == "status" else []
        method, content_type = rng.choice(forms)
        self._has_fault = body.get("spec", {}).get("replicas") in {-1, 10}
        if method == "PUT":
            body["metadata"]["resourceVersion"] = rng.choice([VERSION, VERSION, OLD_VERSION])
        if method == "GET":
            return Request(method, name, subresource=subresource)
        return Request(method, name, body, self._options(), content_type, subresource)

    def _selector(self) -> Any:
        labels = ["tier=web", "tier!=web", "tier in (db,cache)", "!tier", "x", "tier in"]
        fields = ["metadata.name=a", "metadata.name!=a"]
        fields += ["spec.color=red"] if self._kind.name == "Gadget" else []
        return some(self._rng, labelSelector=labels, fieldSelector=fields)

    def _read(self, name: str) -> Request:
        return self._rng.choice([Request("GET", name), Request("GET", "", None, self._selector())])

    def _delete(self, name: str) -> Request:
        dry_run = self._rarely({"dryRun": ["All"]})
        if self._rng.random() < 0.2:
            return Request("DELETE", "", dry_run or None, self._selector())
        conditions = some(self._rng, uid=[UID, OTHER_UID], resourceVersion=[VERSION, OLD_VERSION])
        return Request("DELETE", name, dry_run | {"preconditions": conditions})


class _Session:
    """Sends requests to one server, and fills in the placeholders from its earlier replies."""

    def __init__(self, server: Server, path: str) -> None:
        self._server, self._path = server, path
        self.first_version = server("GET", path).version

    def send(self, request: Request) -> Any:
        text = json.dumps(request.body)
        if "$" in text:
            current = self._server("GET", f"{self._path}/{request.name}")
            found = current.body["metadata"]
            if current.ok and request.subresource == "status":
                text = json.dumps(merged(current.body, request.body))
            for placeholder, value in (
                (VERSION, found.get("resourceVersion", "")),
                (OLD_VERSION, "1"),
                (UID, found.get("uid", OTHER_UID)),
            ):
                text = text.replace(placeholder, value)
        name = "" if request.method == "POST" else request.name
        path = "/".join(filter(None, [self._path, name, request.subresource]))
        url = f"{path}?{urlencode(request.query)}"
        return self._server(request.method, url, json.loads(text), request.content_type)

    def changes(self, kind: Kind) -> list[Any]:
        """Return the watch events since the start, without those about computed fields."""
        last = manifest(kind.api_version, kind.name, "last", **kind.content(random.Random(0)))
        self._server.must("POST", self._path, last)
        events = self._server.watch(
            self._path,
            f"resourceVersion={self.first_version}",
            until=lambda event: event["object"]["metadata"]["name"] == "last",
        )
        changes, latest = [], {}
        for event in _comparable(normalized(events)):
            obj = event["object"]
            for name in ("clusterIP", "clusterIPs"):  # it is assigned after the write
                obj.get("spec", {}).pop(name, None)
            name = obj["metadata"].get("name")
            is_computed = kind.name in {"Deployment", "Service"} and obj == latest.get(name)
            if event["type"] != "MODIFIED" or not is_computed:
                changes.append(event)
            latest[name] = obj
        return changes


def _without_rewrites(events: list[Any]) -> Iterator[Any]:
    """Omit an event that only repeats the removal of a custom resource's last label.

    After such an apply, kube-apiserver stores `labels: null`, which the next write removes.
    """
    states: dict[str, list[Any]] = {}
    for event in events:
        obj = event["object"]
        earlier = states.setdefault(obj["metadata"]["name"], [])
        labeled = ["labels" in one["metadata"] for one in earlier[-2:]]
        if not (event["type"] == "MODIFIED" and labeled == [True, False] and obj == earlier[-1]):
            yield event
        earlier.append(obj)


def _comparable(value: Any) -> Any:
    """Remove what the swarm computes or adds. kube-apiserver runs without controllers."""
    if isinstance(value, list | tuple):
        return [_comparable(item) for item in value]
    if not isinstance(value, dict):
        return value
    result = {key: _comparable(item) for key, item in value.items()}
    if value.get("kind") == "Deployment" and "metadata" in value:
        metadata = result["metadata"]
        metadata.setdefault("annotations", {}).pop("deployment.kubernetes.io/revision", None)
        result["status"] = metadata["generation"] = None
    if value.get("kind") == "ServiceAccountList":
        result["items"] = [one for one in result["items"] if one["metadata"]["name"] != "default"]
    if value.get("kind") == "Scale" and "status" in value:
        result["status"]["replicas"] = None
    return result


_REPEATED = re.compile(r"\[0\]$|(?<=^metadata\.finalizers)\[\d+\]$")
"""The index with which kube-apiserver repeats the cause of a list."""


def _outcome(request: Request, reply: Reply) -> Any:
    outcome = _comparable(reply.outcome())
    if reply.ok and ("dryRun" in request.query or "dryRun" in (request.body or ())):
        outcome[1]["metadata"].pop("resourceVersion", None)
        for name in ("clusterIP", "clusterIPs") if reply.code == 201 else ():
            outcome[1].get("spec", {}).pop(name, None)
    if reply.code == 422:  # kube-apiserver repeats some causes, and adds those of CEL and scale
        causes = {(reason, _REPEATED.sub("", path)) for reason, path in outcome[3]}
        outcome[3] = sorted(one for one in causes if not one[1].startswith((".", "<nil>")))
    if reply.code == 409 and request.method == "DELETE":
        del outcome[2]["kind"]  # kube-apiserver names the kind here, and the resource elsewhere
    return [*outcome, reply.warnings if reply.ok else []]


def compare_replies(request: Request, expected: Reply, actual: Reply) -> list[Any]:
    """Return the differences, apart from those that the table of differences lists."""
    codes = {expected.code, actual.code}
    if not expected.ok and not actual.ok and request.has_fault:
        if codes & {404, 409}:  # the request has a second fault, or names another uid
            return []
        if request.content_type == APPLY and codes == {400, 500}:
            return []
    return list(differences(_outcome(request, expected), _outcome(request, actual)))


def run_sequence(
    servers: Servers, namespace: str, kind: Kind, seed: int, count: int
) -> Iterator[tuple[Any, ...]]:
    """Send a sequence to both servers, then watch its changes. Yield whatever differs."""
    sessions = [_Session(server, kind.path(namespace)) for server in servers]
    for request in Generator(kind, seed).requests(count):
        expected, actual = (session.send(request) for session in sessions)
        if found := compare_replies(request, expected, actual):
            yield request, found, expected, actual
    reference, own = (session.changes(kind) for session in sessions)
    if kind.name == "Gadget":
        reference = list(_without_rewrites(reference))
    if found := list(differences(reference, own)):
        yield "watch", found, None, None
