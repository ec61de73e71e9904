"""Finds problems with a route's backends and certificate."""

from collections.abc import Collection, Iterator
from functools import partial

from swarmpy.core.findings.catalogue.traffic import WILDCARD_NEEDS_DNS_PROVIDER
from swarmpy.core.findings.finding import sentence
from swarmpy.core.model.file_versions import newest_of
from swarmpy.core.routes.hosts.dns_challenge import is_wildcard, missing_provider
from swarmpy.core.routes.hosts.host_certificates import certificates_in_use
from swarmpy.core.routes.reports.status import endpoint_problems, match_keys, route_problems
from swarmpy.core.validation.errors import ErrorList
from swarmpy.errors import InvalidInput
from swarmpy.manager.dispatcher.certificates import CHAIN_KEY, PRIVATE_KEY_KEY
from swarmpy.manager.queries.manual_endpoints import manual_backends, manual_endpoints
from swarmpy.manager.queries.private_routes import private_route_problems
from swarmpy.manager.queries.route_policies import policy_problems
from swarmpy.manager.queries.selectors import selected_tasks, served_routes
from swarmpy.pb.http_pb2 import RouteSpec
from swarmpy.pb.objects_pb2 import LoadBalancer, Route, Service, Task
from swarmpy.pb.specs_pb2 import SecretSpec, StackSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.security.host_certificate import read_host_certificate
from swarmpy.store.view import View


def problems_of_route(view: View, route: Route, now_s: float) -> list[str]:
    """Return one message for each current problem of a route."""
    if _is_being_removed(view, route):
        return []
    owners = view.kubernetes_objects.by("derived", f"route/{route.spec.name}")
    return [
        *(owner.waiting for owner in owners if owner.waiting),
        *configuration_problems(view, route, now_s),
        *map(sentence, policy_problems(view, route)),
        *map(sentence, private_route_problems(view, route)),
        *endpoint_problems(route, partial(_target, view), partial(_selected, view)),
    ]


def configuration_problems(view: View, route: Route, now_s: float) -> list[str]:
    """Return the problems of a route that do not depend on tasks."""
    if _is_being_removed(view, route):
        return []
    return [
        *route_problems(route, rivals_of(view, route), partial(_target, view)),
        *certificate_problems(view, route.spec, now_s),
    ]


def _is_being_removed(view: View, route: Route) -> bool:
    """The routes of a removed stack briefly outlast its services, which needs no action."""
    stack = view.stacks.find(route.stack_id)
    return stack is not None and stack.removing


def rivals_of(view: View, route: Route) -> list[Route]:
    """Return the stored routes that share a host and path with a route, which may be among them."""
    found = (row for key in sorted(match_keys(route)) for row in view.routes.by("asked", key))
    return list({row.id: row for row in found}.values())


def _selected(view: View, balancer: LoadBalancer) -> list[Task] | None:
    if manual_backends(view, balancer, manual_endpoints(view, balancer)):
        return None
    return selected_tasks(view, balancer)


def _target(view: View, name: str) -> Service | LoadBalancer | None:
    found: list[Service | LoadBalancer] = [
        *view.load_balancers.by("name", name),
        *view.services.by("name", name),
    ]
    return found[0] if found else None


def validate_route_certificates(view: View, spec: StackSpec, now_s: float) -> None:
    """Raise InvalidInput, with one line per invalid TLS secret. Missing secrets are allowed.

    A wildcard that no DNS provider covers causes a warning.
    """
    errors = ErrorList()
    deployed = {secret.name: secret for secret in spec.secrets}
    for route in spec.routes:
        if message := "; ".join(_wildcard_problems(view, route)):
            warn(WILDCARD_NEEDS_DNS_PROVIDER(route.name, reason_text=message))
        secret = deployed.get(route.tls.secret) or _stored_secret(view, route.tls.secret)
        if secret is not None and (problem := _secret_problem(route, secret, now_s)) is not None:
            message, remedy = problem
            errors.add(
                f"routes[{route.name}].tls.secret",
                message,
                "a certificate for the route's hosts",
                remedy,
            )
    errors.raise_any()


def certificate_problems(view: View, route: RouteSpec, now_s: float) -> Iterator[str]:
    name = route.tls.secret
    if name:
        secret = _stored_secret(view, name)
        problem = None if secret is None else _secret_problem(route, secret, now_s)
        if secret is None:
            yield f"has no certificate: secret {name} does not exist"
        elif problem is not None:
            yield f"has no certificate: {problem[0]}"
    yield from _wildcard_problems(view, route)
    for host in _hosts_of(route):
        for row in view.certificates.by("host", host):
            if row.error and certificates_in_use(served_routes(view), [row]):
                yield f"could not get a certificate for {host}: {row.error}"


def _wildcard_problems(view: View, route: RouteSpec) -> Iterator[str]:
    for host in filter(is_wildcard, _hosts_of(route) if route.tls.acme else ()):
        if reason := missing_provider(host, view.cluster.acme_dns):
            yield f"cannot get a certificate for {host}: {reason}"


def _hosts_of(route: RouteSpec) -> Collection[str]:
    return dict.fromkeys(host.lower() for match in route.matches for host in match.hosts)


def _stored_secret(view: View, name: str) -> SecretSpec | None:
    newest = newest_of(view.secrets.by("family", name)) if name else None
    return None if newest is None else newest.spec


def _secret_problem(route: RouteSpec, secret: SecretSpec, now_s: float) -> tuple[str, str] | None:
    """Return the problem with a secret's certificate and its remedy, or None."""
    if not {CHAIN_KEY, PRIVATE_KEY_KEY} <= secret.entries.keys():
        return (
            f"{secret.name} lacks the key {CHAIN_KEY} or {PRIVATE_KEY_KEY}",
            "add both keys to the secret",
        )
    try:
        found = read_host_certificate(
            secret.entries[CHAIN_KEY], secret.entries[PRIVATE_KEY_KEY], now_s
        )
    except InvalidInput as error:
        return f"{secret.name}: {error.message}", error.remedy
    for host in sorted({host for match in route.matches for host in match.hosts}):
        if not found.covers(host):
            names = ", ".join(found.names) or "no host"
            return (
                f"{secret.name} has a certificate for {names}, not for {host}",
                "use another certificate",
            )
    return None
