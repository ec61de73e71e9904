"""The settings of the dashboard that the managers serve: validation, addresses and its route."""

from collections.abc import Iterable
from typing import Final

from swarmpy.core.cluster.client_endpoints import client_endpoints
from swarmpy.core.routes.url import DASHBOARD_ROUTE_ID
from swarmpy.core.validation.errors import ErrorList
from swarmpy.core.validation.route import PRIORITY_MAX, check_host
from swarmpy.pb.dashboard_pb2 import DashboardSettings
from swarmpy.pb.objects_pb2 import Node, Route

DEFAULT_PORT: Final = 9443
HTTPS_PORT: Final = 443
ALLOWED_HOSTS_MAX: Final = 64
ROUTE_ID: Final = DASHBOARD_ROUTE_ID
"""Also the name of the route and of its backend. No stored object can have this name."""


def port_of(settings: DashboardSettings) -> int:
    return settings.port or DEFAULT_PORT


def check_dashboard(settings: DashboardSettings, errors: ErrorList) -> None:
    """Record a validation error for each invalid setting."""
    errors.check_number("port", settings.port, 0, 65535)
    names = {f"allowed_hosts[{i}]": name for i, name in enumerate(settings.allowed_hosts)}
    errors.check_number("allowed_hosts", len(names), 0, ALLOWED_HOSTS_MAX)
    if settings.host:
        names["host"] = settings.host
        if settings.allowed_hosts:
            errors.reject("allowed_hosts", "cannot be combined with host", "remove one of them")
    elif settings.HasField("tls"):
        errors.reject("tls", "requires an ingress host", "set the host")
    for path, name in names.items():
        check_host(path, name, errors)
        if name.startswith("*"):
            errors.add(path, f"is {name!r}", "a name without a wildcard", "give the full name")
    if settings.tls.WhichOneof("certificate") == "secret":
        errors.check_name("tls.secret", settings.tls.secret)
    if settings.tls.acme and settings.host and "." not in settings.host:
        errors.add("host", f"is {settings.host!r}", "a public name for ACME", "add the domain")


def dashboard_route(settings: DashboardSettings) -> Route | None:
    """Return the route for the dashboard's ingress host, if it has one.

    The route is not stored, so no account can change it. Its priority is above that of any stored
    route, so none can receive the session cookies.
    """
    if not (settings.enabled and settings.host):
        return None
    route = Route(id=ROUTE_ID)
    spec = route.spec
    spec.name, spec.priority = ROUTE_ID, PRIORITY_MAX + 1
    spec.matches.add(hosts=[settings.host.lower()])
    spec.backends.add(service=ROUTE_ID, port=port_of(settings))
    spec.tls.CopyFrom(settings.tls)
    spec.tls.redirect = True
    if not (spec.tls.secret or spec.tls.acme):
        spec.tls.cluster = True
    return route


def dashboard_urls(settings: DashboardSettings, nodes: Iterable[Node]) -> list[str]:
    """Return the dashboard's addresses, each ending in a slash, in the order of `nodes`."""
    if settings.host:
        ports = (port for node in nodes for port in node.description.ingress_ports[-1:])
        return [_url(settings.host.lower(), next(ports, HTTPS_PORT))]
    managers = [one.api_address.rpartition(":")[0].strip("[]") for one in client_endpoints(nodes)]
    return [_url(host, port_of(settings)) for host in (*settings.allowed_hosts, *managers) if host]


def _url(host: str, port: int) -> str:
    name = f"[{host}]" if ":" in host else host
    return f"https://{name}/" if port == HTTPS_PORT else f"https://{name}:{port}/"
