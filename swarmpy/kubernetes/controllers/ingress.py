"""Derives the routes of an Ingress, and checks written Ingresses and routes of Gateway API."""

from swarmpy.core.findings.catalogue.kubernetes_routes import (
    INGRESS_BLOCKED,
    INGRESS_LACKS_OBJECT,
    INGRESS_LACKS_USERS,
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
from swarmpy.core.routes.filter import restrictions
from swarmpy.core.validation.route import HTPASSWD
from swarmpy.kubernetes.controllers.stored import content, decoded, default_class, native_name
from swarmpy.kubernetes.decode.classes import BUILT_IN_CONTROLLERS, NGINX_CONTROLLER
from swarmpy.kubernetes.decode.ingress import NGINX, TO_HTTPS
from swarmpy.kubernetes.decode.ingress_annotations import CLASS
from swarmpy.kubernetes.decode.request import AUTH_KEY, add_basic_auth
from swarmpy.kubernetes.decode.restrictions import refuse_restrictions
from swarmpy.kubernetes.decode.stored import decode_object
from swarmpy.manager.kubernetes.interface import Derivation, ObjectSet
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.http_pb2 import RouteSpec
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_warnings import warn

GROUP = "networking.k8s.io"
DEFAULT_ANNOTATION = "ingressclass.kubernetes.io/is-default-class"
PUBLIC_CLASSES = frozenset({"", NGINX, "swarmpy", "traefik"})
"""They need no IngressClass. Any other class may be that of a private controller."""


def derive_ingress(row: KubernetesObject, objects: ObjectSet) -> Derivation:
    """Return the routes.

    If a restriction cannot take effect, they have no backends. They then respond with 503, and keep
    their requests from less specific routes.
    """
    obj, builder = content(row), decoded(row).builder
    controller = _controller_of(obj, objects)
    if controller not in BUILT_IN_CONTROLLERS:
        warning = f"spec.ingressClassName: the built-in router leaves this Ingress to {controller}"
        return Derivation(ApplyObjectsRequest(), warnings=(warning,))
    if controller == NGINX_CONTROLLER:
        builder = decode_object({**obj, "spec": {**obj["spec"], "ingressClassName": NGINX}}).builder
    request = builder.unresolved_request()
    routes = [route for stack in request.stacks for route in stack.routes]
    serving = _serving_routes(row, objects)
    if serving and key_of(row) not in objects.written:
        _postpone_redirect(routes, serving)
    problems: list[Finding] = []
    warnings: list[Finding] = []
    if unsupported := [*decoded(row).unenforced, *_undefined_class(obj, objects)]:
        kind = INGRESS_UNPROTECTED if serving else INGRESS_BLOCKED  # An earlier release served it.
        problems.append(kind(native_name(row), annotations=", ".join(unsupported)))
    requires = []
    for protected in builder.basic_auth_routes:
        key = protected.secret.removeprefix(f"{row.namespace}_")
        read = AccessQuestion(verb="get", resource="secrets", namespace=row.namespace, name=key)
        requires.append(read)
        secret = objects.get("", "Secret", row.namespace, key)
        specs = decoded(secret).builder.stacks[row.namespace].secrets if secret else ()
        users = b" ".join(spec.entries.get(AUTH_KEY, b"") for spec in specs).split()
        if users and all(HTPASSWD.fullmatch(user.decode(errors="replace")) for user in users):
            add_basic_auth([*request.stacks, StackSpec(secrets=specs)], [protected])
        else:
            problems.append(INGRESS_LACKS_USERS(native_name(row), secret=key))
    for route in routes:
        if any(one.code != INGRESS_UNPROTECTED.code for one in problems):
            route.ClearField("backends")
        elif restrictions(route.filters):
            warnings += _missing_objects(row, route, objects)
    return Derivation(
        request,
        waiting="; ".join(map(sentence, problems)),
        warnings=[*problems, *warnings],
        requires=requires,
    )


def _undefined_class(ingress: Object, objects: ObjectSet) -> list[str]:
    name = _class_name(ingress)
    is_known = name in PUBLIC_CLASSES or _class_of(ingress, objects)
    return [] if is_known else [f"the undefined class {name}"]


def _missing_objects(row: KubernetesObject, route: RouteSpec, objects: ObjectSet) -> list[Finding]:
    view, service, secret = objects.view, route.backends[0].service, route.tls.secret
    natives = view.services.by("name", service)
    return [
        INGRESS_LACKS_OBJECT(native_name(row), kind=kind, name=name)
        for kind, name, is_native in (
            ("Service", service, any(one.spec.endpoint.ports for one in natives)),
            ("Secret", secret, not secret or bool(view.secrets.by("family", secret))),
        )
        if not (is_native or objects.get("", kind, row.namespace, name.partition("_")[2]))
    ]


def check_ingress_change(obj: Object, old: Object, objects: ObjectSet) -> None:
    """Raise InvalidInput if a served Ingress gains, or changes under, an unenforced restriction."""
    row = objects.get(GROUP, "Ingress", obj["metadata"]["namespace"], obj["metadata"]["name"])
    if (
        row
        and _serving_routes(row, objects)
        and _controller_of(obj, objects) in BUILT_IN_CONTROLLERS
    ):
        names = decode_object(obj).unenforced
        before, after = (section_at(one, ("metadata", "annotations")) for one in (old, obj))
        is_annotated = any(before.get(name) != after.get(name) for name in (*names, CLASS))
        if obj["spec"] != old["spec"] or is_annotated:
            refuse_restrictions("Ingress", [*names, *_undefined_class(obj, objects)])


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


def _class_name(ingress: Object) -> str:
    annotations = section_at(ingress, ("metadata", "annotations"))
    return section_at(ingress, ("spec",)).get("ingressClassName") or annotations.get(CLASS) or ""


def _class_of(ingress: Object, objects: ObjectSet) -> Object | None:
    if not (name := _class_name(ingress)):
        return default_class(objects, GROUP, "IngressClass", DEFAULT_ANNOTATION)
    row = objects.get(GROUP, "IngressClass", "", name)
    return None if row is None else content(row)
