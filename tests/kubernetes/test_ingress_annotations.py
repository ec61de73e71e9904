"""An encoded Ingress expresses everything that its routes do, or else cannot be applied."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from swarmpy.client.cache import ObjectCache
from swarmpy.client.streams import Changes
from swarmpy.errors import InvalidManifest
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.kubernetes.encode.cluster import ClusterView
from swarmpy.kubernetes.encode.ingress import ingresses
from swarmpy.pb.http_pb2 import RouteSpec
from swarmpy.pb.objects_pb2 import Route, Stack

CASES = Path(__file__).parent / "decode" / "cases"


def routes_of(text: str, *, with_passwords: bool = False) -> list[RouteSpec]:
    builder = load_objects([("it", text)]).builder
    [stack] = builder.request().stacks if with_passwords else builder.stacks.values()
    return sorted(stack.routes, key=lambda route: route.name)


def encode_routes(routes: list[RouteSpec]) -> str:
    rows = [Route(id=str(number), spec=spec, stack_id="s") for number, spec in enumerate(routes)]
    cache = ObjectCache()
    cache.take(Changes(1, True, (Stack(id="s", name="default"), *rows), ()))
    return "\n---\n".join(json.dumps(obj) for obj in ingresses(ClusterView(cache)))


def test_routes_survive_an_encode_and_decode_round_trip() -> None:
    routes = routes_of((CASES / "traffic.yaml").read_text())
    assert routes_of(encode_routes(routes)) == routes


def test_an_ingress_that_would_drop_a_route_feature_is_rejected() -> None:
    routes = routes_of((CASES / "traffic.yaml").read_text(), with_passwords=True)
    with pytest.raises(InvalidManifest, match="basic_auth, which an Ingress cannot express"):
        routes_of(encode_routes(routes))


def test_the_auth_secret_is_needed_to_apply_an_ingress_but_not_to_delete_it() -> None:
    start = "nginx.ingress.kubernetes.io/auth"
    annotations = {f"{start}-type": "basic", f"{start}-secret": "users"}
    ingress = {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": "web", "annotations": annotations},
        "spec": {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}},
    }
    builder = load_objects([("it", json.dumps(ingress))]).builder
    assert [part.name for obj in builder.objects for part in obj.parts] == ["default_web"]
    with pytest.raises(InvalidManifest, match="no Secret 'users' with the key 'auth'"):
        builder.request()
