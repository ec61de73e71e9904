"""Routes as Ingresses. An Ingress of a manifest is one route for each of its backends."""

from __future__ import annotations

from collections.abc import Iterator

from swarmpy.core.routes.route_parts import is_further_part
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.columns_columns import AGE, NAME
from swarmpy.kubernetes.encode.fields import given
from swarmpy.kubernetes.encode.ingress import annotations_of, pattern_of
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import metadata
from swarmpy.pb.http_pb2 import PATH_MATCH_EXACT, PATH_MATCH_PREFIX, HttpMatch, RouteBackend
from swarmpy.pb.objects_pb2 import Route

PATH_TYPES = {PATH_MATCH_PREFIX: "Prefix", PATH_MATCH_EXACT: "Exact"}


def ingresses(swarm: Swarm) -> Iterator[Object]:
    rows = sorted(swarm.rows("routes"), key=lambda row: (len(row.spec.name), row.spec.name))
    parts: dict[str, list[Route]] = {}
    for row in rows:
        name = row.spec.name
        owner = name.rpartition("_")[0] if is_further_part(name, parts) else name
        parts.setdefault(owner, []).append(row)
    return (_ingress(swarm, name, routes) for name, routes in parts.items())


def _ingress(swarm: Swarm, name: str, routes: list[Route]) -> Object:
    first = routes[0]
    rules: dict[str, list[Object]] = {}
    certificates = []
    for route in routes:
        hosts = {host: None for match in route.spec.matches for host in match.hosts}
        for match in route.spec.matches:
            for host in match.hosts or [""]:
                paths = rules.setdefault(host, [])
                answering = [one for one in route.spec.backends if not one.mirror_percent]
                paths.extend(_path(swarm, route, match, one) for one in answering)
        if route.spec.HasField("tls"):
            secret = swarm.name(route.spec.tls.secret, route.stack_id)
            certificates.append(given(hosts=list(hosts), secretName=secret))
    addresses = [{"ip": address} for address in swarm.node_addresses()]
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": metadata(
            first,
            swarm.name(name, first.stack_id),
            namespace=swarm.namespace(first.stack_id),
            labels=first.spec.labels,
            annotations=annotations_of([route.spec for route in routes]),
        ),
        "spec": {
            **given(tls=certificates),
            "rules": [{**given(host=host), "http": {"paths": rules[host]}} for host in rules],
        },
        "status": {"loadBalancer": given(ingress=addresses)},
    }


def _path(swarm: Swarm, route: Route, match: HttpMatch, backend: RouteBackend) -> Object:
    port = given(number=backend.port, name=backend.port_name)
    return {
        "path": pattern_of(match) or match.path or "/",
        "pathType": PATH_TYPES.get(match.path_match, "ImplementationSpecific"),
        "backend": {"service": {"name": swarm.name(backend.service, route.stack_id), "port": port}},
    }


def _addresses(one: Object, _now_s: float) -> str:
    return ",".join(address["ip"] for address in one["status"]["loadBalancer"].get("ingress", ()))


def _hosts(one: Object, _now_s: float) -> str:
    return ",".join(rule.get("host", "*") for rule in one["spec"]["rules"]) or "*"


INGRESS_COLUMNS = (
    NAME,
    Column("CLASS", lambda _one, _: "swarmpy"),
    Column("HOSTS", _hosts),
    Column("ADDRESS", _addresses),
    Column("PORTS", lambda one, _: "80, 443" if "tls" in one["spec"] else "80"),
    AGE,
)
