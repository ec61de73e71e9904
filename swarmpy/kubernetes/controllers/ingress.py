"""Derives the routes of an Ingress, and checks written Ingresses and routes of Gateway API."""

from __future__ import annotations

from dataclasses import replace

from swarmpy.core.findings.catalogue.kubernetes_routes import (
    INGRESS_BLOCKED,
    INGRESS_UNPROTECTED,
    NO_GATEWAY_CONTROLLER,
)
from swarmpy.core.findings.finding import sentence
from swarmpy.core.model.kubernetes.kubernetes_index import section_at
from swarmpy.core.model.kubernetes.kubernetes_object import (
    GATEWAY_GROUP,
    INGRESS_CONTROLLER,
    Object,
    key_of,
)
from swarmpy.kubernetes.controllers.stored import content, decoded, default_class, native_name
from swarmpy.kubernetes.decode.classes import BUILT_IN_CONTROLLERS, NGINX_CONTROLLER
from swarmpy.kubernetes.decode.ingress import NGINX, TO_HTTPS
from swarmpy.kubernetes.decode.ingress_annotations import CLASS
from swarmpy.kubernetes.decode.ingress_restrictions import refuse_restrictions
from swarmpy.kubernetes.decode.request import AUTH_KEY, add_basic_auth
from swarmpy.kubernetes.decode.stored import decode_object
from swarmpy.manager.kubernetes.interface import Derivation, ObjectSet
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.http_pb2 import RouteSpec
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_warnings import warn

GROUP = "networking.k8s.io"
DEFAULT_ANNOTATION = "ingressclass.kubernetes.io/is-default-class"


def derive_ingress(row: KubernetesObject, objects: ObjectSet) -> Derivation:
    """Return the routes. Without its credentials, a protected Ingress has none."""
    obj, builder = content(row), decoded(row).builder
    controller = _controller_of(obj, objects)
    if controller not in BUILT_IN_CONTROLLERS:
        warning = f"spec.ingressClassName: the built-in router leaves this Ingress to {controller}"
        return Derivation(ApplyObjectsRequest(), warnings=(warning,))
    if controller == NGINX_CONTROLLER:
        builder = decode_object({**obj, "spec": {**obj["spec"], "ingressClassName": NGINX}}).builder
    result = Derivation(request := builder.unresolved_request())
    routes = [route for stack in request.stacks for route in stack.routes]
    serving = _serving_routes(row, objects)
    if serving and key_of(row) not in objects.written:
        _postpone_redirect(routes, serving)
    if builder.ingress_restrictions:
        # Release 0.4 served it. A blocked route keeps its requests from a less specific one.
        kind = INGRESS_UNPROTECTED if serving else INGRESS_BLOCKED
        finding = kind(native_name(row), annotations=", ".join(builder.ingress_restrictions))
        result = replace(result, waiting=sentence(finding), warnings=(sentence(finding),))
        for route in () if serving else routes:
            route.ClearField("backends")
    for protected in builder.basic_auth_routes:
        name = protected.secret.removeprefix(f"{row.namespace}_")
        read = AccessQuestion(verb="get", resource="secrets", namespace=row.namespace, name=name)
        result = replace(result, requires=(read,))
        secret = objects.get("", "Secret", row.namespace, name)
        specs = decoded(secret).builder.stacks[row.namespace].secrets if secret else ()
        if not any(spec.entries.get(AUTH_KEY, b"").strip() for spec in specs):
            waiting = f'secret "{name}" with the key "{AUTH_KEY}" not found'
            return replace(result, request=ApplyObjectsRequest(), waiting=waiting)
        add_basic_auth([*request.stacks, StackSpec(secrets=specs)], [protected])
    return result


def check_ingress_change(obj: Object, old: Object, objects: ObjectSet) -> None:
    """Raise InvalidInput if a served Ingress gains, or changes under, an unenforced restriction."""
    row = objects.get(GROUP, "Ingress", obj["metadata"]["namespace"], obj["metadata"]["name"])
    if (
        row
        and _serving_routes(row, objects)
        and _controller_of(obj, objects) in BUILT_IN_CONTROLLERS
    ):
        names = decode_object(obj).builder.ingress_restrictions
        before, after = (section_at(one, ("metadata", "annotations")) for one in (old, obj))
        if obj["spec"] != old["spec"] or any(before.get(name) != after[name] for name in names):
            refuse_restrictions(names)


def warn_without_gateway(route: Object, objects: ObjectSet) -> None:
    """Warn unless a route of Gateway API names a Gateway whose class exists."""
    namespace = route["metadata"]["namespace"]
    for parent in section_at(route, ("spec",)).get("parentRefs") or ():
        kind, scope = parent.get("kind", "Gateway"), parent.get("namespace", namespace)
        if row := objects.get(GATEWAY_GROUP, kind, scope, parent.get("name", "")):
            name = section_at(content(row), ("spec",)).get("gatewayClassName", "")
            if kind != "Gateway" or objects.get(GATEWAY_GROUP, "GatewayClass", "", name):
                return
    warn(NO_GATEWAY_CONTROLLER(f"{namespace}_{route['metadata']['name']}", kind=route["kind"]))


def _serving_routes(row: KubernetesObject, objects: ObjectSet) -> list[RouteSpec]:
    routes = (route for part in row.derived for route in objects.view.routes.by("name", part.name))
    return [route.spec for route in routes if route.spec.backends]


def _postpone_redirect(routes: list[RouteSpec], serving: list[RouteSpec]) -> None:
    """Keep an upgrade from adding a redirect, which would repeat behind an untrusted proxy."""
    if not any(TO_HTTPS in route.filters for route in serving):
        for route in (route for route in routes if TO_HTTPS in route.filters):
            route.filters.remove(TO_HTTPS)


def _controller_of(ingress: Object, objects: ObjectSet) -> str:
    return (
        section_at(_class_of(ingress, objects), ("spec",)).get("controller") or INGRESS_CONTROLLER
    )


def _class_of(ingress: Object, objects: ObjectSet) -> Object | None:
    annotations = section_at(ingress, ("metadata", "annotations"))
    name = section_at(ingress, ("spec",)).get("ingressClassName") or annotations.get(CLASS)
    if not name:
        return default_class(objects, GROUP, "IngressClass", DEFAULT_ANNOTATION)
    row = objects.get(GROUP, "IngressClass", "", name)
    return None if row is None else content(row)
