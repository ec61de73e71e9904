"""A small Kubernetes API client that sends the same request to two servers and compares them."""

import base64
import contextlib
import copy
import http.client
import json
import re
import socket
import ssl
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import yaml

JSON = "application/json"
MERGE = "application/merge-patch+json"
STRATEGIC = "application/strategic-merge-patch+json"
JSON_PATCH = "application/json-patch+json"
APPLY = "application/apply-patch+yaml"
TIMEOUT_S = 60

GENERATED = frozenset({"uid", "resourceVersion", "continue", "clusterIP", "clusterIPs", "nodePort"})
"""Keys whose values each server chooses for itself."""
HAS_NO_GENERATION = frozenset({
    "ClusterRole", "ClusterRoleBinding", "ConfigMap", "Endpoints", "Event", "Lease", "Namespace",
    "Role", "RoleBinding", "Secret", "Service", "ServiceAccount",
})  # fmt: skip
TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")


def without_extra_fields(obj: Any) -> Any:
    """Remove the fields that only SwarmPy sends, as the table of differences lists them."""
    kind = obj.get("kind")
    if not isinstance(kind, str) or not isinstance(obj.get("metadata"), dict):
        return obj
    if kind.endswith("List") and "items" in obj:
        types = {"apiVersion": obj["apiVersion"], "kind": kind.removesuffix("List")}
        metadata = {key: value for key, value in obj["metadata"].items() if value != ""}
        return obj | {"metadata": metadata, "items": [types | one for one in obj["items"] or ()]}
    if kind == "Scale":
        return obj | {"spec": {"replicas": 0} | obj["spec"]}
    if kind in HAS_NO_GENERATION:
        return obj | {"metadata": {k: v for k, v in obj["metadata"].items() if k != "generation"}}
    return obj


def normalized(value: Any) -> Any:
    """Replace uids, versions, times and allocated addresses with placeholders."""
    if isinstance(value, dict):
        value = without_extra_fields(value)
        if isinstance(entries := value.get("managedFields"), list):  # they are in order of time
            timeless = (entry | {"time": "<time>"} for entry in entries)
            value = value | {"managedFields": sorted(timeless, key=_manager)}
        return {
            key: f"<{key}>" if key in GENERATED and item and item != "None" else normalized(item)
            for key, item in value.items()
        }
    if isinstance(value, list | tuple):
        return [normalized(item) for item in value]
    return "<time>" if isinstance(value, str) and TIME.fullmatch(value) else value


def _manager(entry: Any) -> list[str]:
    return [entry.get(key, "") for key in ("manager", "operation", "subresource")]


def differences(expected: Any, actual: Any, path: str = "") -> Iterator[tuple[str, Any, Any]]:
    """Yield the path and both values wherever two JSON values differ."""
    if isinstance(expected, dict) and isinstance(actual, dict):
        for key in sorted(expected.keys() | actual.keys()):
            yield from differences(expected.get(key), actual.get(key), f"{path}.{key}")
    elif isinstance(expected, list) and isinstance(actual, list) and len(expected) == len(actual):
        for index, pair in enumerate(zip(expected, actual, strict=True)):
            yield from differences(*pair, f"{path}[{index}]")
    elif expected != actual:
        yield path, expected, actual


def manifest(api_version: str, kind: str, name: str, metadata: Any = None, **fields: Any) -> Any:
    metadata = {"name": name, **(metadata or {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}


@dataclass(frozen=True)
class Reply:
    code: int
    body: Any
    """Parsed if it is JSON, and otherwise bytes."""
    content_type: str
    warnings: list[str]

    @property
    def ok(self) -> bool:
        return self.code < 300

    @property
    def version(self) -> str:
        return self.body["metadata"]["resourceVersion"]

    def outcome(self) -> Any:
        """Return the code and the normalized body, without the wording of an error."""
        if self.ok or not isinstance(self.body, dict):
            return self.code, normalized(self.body)
        details = dict(self.body.get("details", {}))
        causes = {(one.get("reason"), one.get("field")) for one in details.pop("causes", ())}
        return self.code, self.body.get("reason"), normalized(details), sorted(causes, key=str)


class Server:
    """One API server and one identity, both from a kubeconfig file."""

    def __init__(self, name: str, kubeconfig: Path, token: str = "") -> None:
        """With a `token`, the credentials in the file are not used."""
        self.name = name
        self.kubeconfig = kubeconfig
        self._connection: http.client.HTTPConnection | None = None
        config = yaml.safe_load(kubeconfig.read_text())
        cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
        self._url = urlsplit(cluster["server"])
        self._server_name = cluster.get("tls-server-name", self._url.hostname)
        self._token = token or user.get("token", "")
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._tls.load_verify_locations(cadata=_pem(cluster["certificate-authority-data"]))
        if not self._token:
            identity = kubeconfig.with_suffix(".pem")
            identity.write_text(
                _pem(user["client-certificate-data"]) + _pem(user["client-key-data"])
            )
            self._tls.load_cert_chain(identity)

    def with_token(self, token: str) -> Server:
        """Return a client that authenticates with a bearer token, such as a ServiceAccount's."""
        return Server(self.name, self.kubeconfig, token)

    def __call__(
        self, method: str, path: str, body: Any = None, content_type: str = JSON, accept: str = JSON
    ) -> Reply:
        """Send a request. A body that is not bytes is sent as JSON."""
        with self._send(method, path, body, content_type, accept) as response:
            data = response.read()
        returned_type = response.headers.get_content_type()
        warnings = response.headers.get_all("Warning", [])
        return Reply(
            response.status,
            json.loads(data) if data and (returned_type == JSON or path == "/openapi/v3") else data,
            returned_type,
            [json.loads(warning.split(" ", 2)[2]) for warning in warnings],
        )

    def must(self, *request: Any, **options: Any) -> Any:
        """Send a request, assert that it succeeds, and return the body."""
        reply = self(*request, **options)
        assert reply.ok, f"{self.name}: {request[:2]}: {reply.code} {reply.body}"
        return reply.body

    @contextlib.contextmanager
    def watching(self, path: str, query: str = "", accept: str = JSON) -> Iterator[Iterator[Any]]:
        """Start a watch and yield an iterator over its events. A refusal is one ERROR event."""
        with self._send("GET", f"{path}?watch=true&{query}", None, JSON, accept) as response:
            if response.status == 200:
                yield map(json.loads, response)
            else:
                yield iter([{"type": "ERROR", "object": json.load(response)}])

    def watch(
        self, path: str, query: str = "", until: Callable[[Any], bool] | None = None
    ) -> list[Any]:
        """Return the events up to the first for which `until` is true, or those of one second."""
        events = []
        with self.watching(path, f"timeoutSeconds={20 if until else 1}&{query}") as stream:
            for event in stream:
                events.append(event)
                if event["type"] == "ERROR" or (until and until(event)):
                    break
        return events

    @contextlib.contextmanager
    def _send(
        self, method: str, path: str, body: Any, content_type: str, accept: str
    ) -> Iterator[http.client.HTTPResponse]:
        headers = {"Content-Type": content_type, "Accept": accept, "User-Agent": "test"}
        if self._token:
            headers["Authorization"] = f"Bearer {self._token}"
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        with contextlib.ExitStack() as stack:
            connection = self._connection or stack.enter_context(self._connect())
            connection.request(method, path, data, headers)
            with connection.getresponse() as response:
                yield response

    @contextlib.contextmanager
    def connected(self) -> Iterator[Server]:
        """Yield a client that sends all its requests over one connection."""
        client = copy.copy(self)
        with self._connect() as client._connection:
            yield client

    @contextlib.contextmanager
    def _connect(self) -> Iterator[http.client.HTTPConnection]:
        address = (self._url.hostname, self._url.port)
        with contextlib.closing(http.client.HTTPConnection(*address)) as connection:
            with socket.create_connection(address, TIMEOUT_S) as plain:
                plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                connection.sock = self._tls.wrap_socket(plain, server_hostname=self._server_name)
            yield connection


def _pem(data: str) -> str:
    return base64.b64decode(data).decode()


@dataclass(frozen=True)
class Servers:
    """kube-apiserver and a SwarmPy manager. Iterating yields them in this order."""

    reference: Server
    swarmpy: Server

    def __iter__(self) -> Iterator[Server]:
        return iter((self.reference, self.swarmpy))

    def must(self, *request: Any, **options: Any) -> list[Any]:
        """Send a request that must succeed to both, and return the bodies."""
        return [server.must(*request, **options) for server in self]

    def same(self, *request: Any, **options: Any) -> Reply:
        """Send a request to both, assert equal outcomes, and return SwarmPy's reply."""
        expected, actual = (server(*request, **options) for server in self)
        assert actual.outcome() == expected.outcome(), (request, actual.body, expected.body)
        return actual

    def agree(self, scenario: Callable[[Server], Any]) -> Any:
        """Run `scenario` against each, assert equal normalized results, and return that result."""
        expected, actual = (normalized(scenario(server)) for server in self)
        assert actual == expected, list(differences(expected, actual))
        return actual
