"""Translates Traefik routers, with their services and middlewares, to routes.

A label never fails a deployment. It is applied, ignored with a warning, or its router is left out
with a warning. A router is never deployed without an access restriction that its labels request.

Source: https://doc.traefik.io/traefik/reference/routing-configuration/other-providers/swarm/
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property, partial
from itertools import product

from swarmpy.core.findings.catalogue.manifest import TRAEFIK_ROUTER_OMITTED
from swarmpy.core.model.service import STACK_LABEL
from swarmpy.core.routes.filter import restrictions
from swarmpy.core.routes.other_proxies.private_routers import private_routers, scheme_of
from swarmpy.core.validation.errors import ErrorList
from swarmpy.core.validation.route import MATCHES_MAX, PRIORITY_MAX, check_route
from swarmpy.errors import InvalidInput
from swarmpy.manifest.auth_service import auth_service
from swarmpy.manifest.reader import EXTENSION
from swarmpy.manifest.traefik.labels import Labels, UnusableLabel
from swarmpy.manifest.traefik.middlewares import MIDDLEWARES, Middleware, read_middleware
from swarmpy.manifest.traefik.rule import read_rule
from swarmpy.manifest.tree import MappingNode, Scalar, SequenceNode
from swarmpy.pb.http_pb2 import HTTP_VERSION_2, ForwardAuth, HttpMatch, RouteSpec
from swarmpy.pb.objects_pb2 import Service, Stack

type DeployedLabels = Callable[[], Iterable[Mapping[str, str]]]
"""Returns the labels of each service that is already deployed, as from `deployed_labels`."""
_SERVICE, _DNS_NAMES = "swarmpy.service", "swarmpy.dns_names"
ROUTERS = "traefik.http.routers."
SERVICES = "traefik.http.services."
ENABLE = "traefik.enable"
LABEL_PROVIDERS = {"", "docker", "swarm"}
IGNORED_ROUTER_OPTIONS = ("tls.domains", "observability.", "rulesyntax")
"""Any other unknown router option could be a restriction, such as a misspelled `middlewares`."""
DISCOVERY_PREFIXES = ("traefik.docker.", "traefik.swarm.", "traefik.backend.loadbalancer.swarm")
"""These tell Traefik how to find a service's containers, so they need no warning."""
IGNORED_PREFIXES = {
    "traefik.constraint": "every ingress node serves all routes",
    SERVICES: "the option is not supported, or no deployed router uses the service",
    ROUTERS: "the option is not supported",
    "": "the label is not supported, or belongs to a version 1 frontend without a rule",
}


def deployed_labels(services: Iterable[Service], stacks: Iterable[Stack]) -> list[dict[str, str]]:
    """Return the merged container and service labels, with entries that identify the service."""
    stack_names = {stack.id: stack.name for stack in stacks}
    found = []
    for row in services:
        spec, stack = row.spec, stack_names.get(row.stack_id, "")
        aliases = [alias for network in spec.task.networks for alias in network.aliases]
        names = " ".join([spec.name.removeprefix(f"{stack}_"), spec.container_name, *aliases])
        identity = {STACK_LABEL: stack, _SERVICE: spec.name, _DNS_NAMES: names.lower()}
        found += [{**one.labels, **spec.labels, **identity} for one in spec.task.containers]
    return found


@dataclass(frozen=True, slots=True)
class LabelledService:
    """A service of the Compose file and its Traefik labels."""

    labels: Labels
    name: str
    """The service's name in the swarm."""
    port: int
    """The default port for its routes."""
    fallback_port: int | None = None
    """As in RouteBackend, for the routes that use the default."""


@dataclass(slots=True, eq=False)
class _Router:
    owner: LabelledService
    name: str
    route: RouteSpec
    """Has no matches if the rule is unusable."""
    is_deployed: bool = True
    is_restricted: bool = False
    """Whether its labels restrict access, or might."""

    @property
    def group(self) -> str:
        return ROUTERS + self.name

    def leave_out(self, label: str, reason: str) -> None:
        self.is_deployed = False
        self.owner.labels.skip(self.group)
        self.owner.labels.warn(
            label, f"prevents deploying router {self.name!r}: {reason}", TRAEFIK_ROUTER_OMITTED
        )


class TraefikTranslator:
    """Translates the labels of a whole file, whose services may refer to each other's labels."""

    def __init__(
        self,
        services: Sequence[LabelledService],
        stack: str,
        names: Mapping[str, str],
        elsewhere: DeployedLabels = tuple,
        entry_points: Mapping[str, str] = frozendict(),
    ) -> None:
        """`stack` and `names` are as for `auth_service`.

        `elsewhere` is only called if a middleware is not defined in the file. `entry_points` is
        the setting of that name.
        """
        self._entry_points = entry_points
        self._stack = stack
        self._names = names
        self._services = services
        self._deployed_labels = elsewhere
        self._enabled = [service for service in services if _is_enabled(service.labels)]
        self._middlewares: dict[str, Middleware] = {}
        self._used: set[str] = set()

    def routes(self, number: int) -> Iterator[RouteSpec]:
        """Yield the routes of the service at this index."""
        yield from self._routes.get(self._services[number].name, ())

    def shared_authentications(self) -> Iterator[ForwardAuth]:
        """Yield the address and service of each usable forwardAuth that the file defines."""
        for service in self._enabled:
            for name in service.labels.named(MIDDLEWARES):
                address = service.labels.values.get(f"{MIDDLEWARES}{name}.forwardauth.address", "")
                with suppress(InvalidInput):
                    found = auth_service(address, self._stack, self._names)
                    yield ForwardAuth(address=address, service=found)

    def done(self) -> None:
        """Warn about the labels that no route has used. Call this after `routes`."""
        for service in self._enabled:
            labels = service.labels
            _report_stream_routers(service)
            for name in labels.named(MIDDLEWARES):
                if name not in self._used:
                    message = "is not used in this file; other stacks can refer to it"
                    labels.warn(MIDDLEWARES + name, message)
                    labels.skip(MIDDLEWARES + name)
            for label in labels.unread():
                if label.startswith(MIDDLEWARES):
                    labels.ignore(label, "no deployed router uses this definition")
                elif not label.startswith(DISCOVERY_PREFIXES):
                    prefix = next(filter(label.startswith, IGNORED_PREFIXES))
                    labels.ignore(label, IGNORED_PREFIXES[prefix])

    @cached_property
    def _routes(self) -> Mapping[str, list[RouteSpec]]:
        routers = [
            self._read_router(service, name)
            for service in self._enabled
            for name in service.labels.named(ROUTERS)
        ]
        _resolve_duplicates(routers)
        for router in [r for r in routers if r.is_restricted and not r.is_deployed]:
            _prevent_fallthrough(router, routers)
        routes: defaultdict[str, list[RouteSpec]] = defaultdict(list)
        for router in routers:
            if router.is_deployed:
                routes[router.owner.name].append(router.route)
        return routes

    def _read_router(self, owner: LabelledService, name: str) -> _Router:
        labels = owner.labels
        router = _Router(owner, name, RouteSpec(name=f"{owner.name.partition('_')[0]}_{name}"))
        if not labels.take(f"{router.group}.rule"):
            router.leave_out(router.group, "it has no rule; add one such as Host(`shop.example`)")
            return router
        for private in private_routers(labels.values, self._entry_points):
            if private.name == name:  # as in Traefik, a public router then gets its requests
                labels.take(private.label)
                router.leave_out(private.label, private.reason)
                return router
        errors = []
        read_matches = partial(_read_matches, mapped=self._entry_points)
        for step in (read_matches, self._read_restrictions, self._read_backend):
            try:
                step(router)
            except UnusableLabel as error:
                errors.append(error)
        if not errors:
            errors = [UnusableLabel(router.group, line, "") for line in _validate(router.route)]
        for problem in errors:
            router.leave_out(problem.label, _describe(problem))
        return router

    def _read_restrictions(self, router: _Router) -> None:
        """Read the middlewares and TLS settings. If that fails, the router counts as restricted."""
        labels, prefix = router.owner.labels, f"{router.group}."
        router.is_restricted = True
        _read_tls(router)
        pending = labels.texts(f"{prefix}middlewares")
        for _ in range(MATCHES_MAX):
            if not pending:
                break
            middleware = self._middleware(labels, f"{prefix}middlewares", pending.pop(0))
            pending[:0] = middleware.chain
            router.route.filters.extend(middleware.filters)
            if middleware.compress is not None:
                router.route.compress.CopyFrom(middleware.compress)
                router.route.compress.SetInParent()
            if limit := middleware.max_body_bytes:
                policy = router.route.policy
                policy.max_body_bytes = min(limit, policy.max_body_bytes or limit)
        if pending:
            message = f"it has a circular chain or more than {MATCHES_MAX} middlewares"
            raise UnusableLabel(f"{prefix}middlewares", message, "shorten the chain")
        for label in labels.unread(prefix):
            if not label.removeprefix(prefix).startswith((*IGNORED_ROUTER_OPTIONS, "service")):
                message = "the option is unknown and may restrict access"
                raise UnusableLabel(label, message, "correct or remove it")
        router.is_restricted = bool(restrictions(router.route.filters))

    def _middleware(self, labels: Labels, label: str, reference: str) -> Middleware:
        """Look up a middleware in the file, then in deployed services. Raises UnusableLabel."""
        name, _, provider = reference.lower().partition("@")
        if provider not in LABEL_PROVIDERS:
            raise UnusableLabel(
                label,
                f"middleware {reference!r} is not defined by labels and may restrict access",
                f"define it with labels and remove @{provider}",
            )
        self._used.add(name)
        if name not in self._middlewares:
            definition = self._find_definition(labels, name)
            if definition is None:
                raise UnusableLabel(
                    label,
                    f"middleware {reference!r} is not defined and may restrict access",
                    "define it, or deploy the stack that does and then deploy this stack again",
                )
            source, stack, names = definition
            try:
                self._middlewares[name] = read_middleware(source, name, stack, names)
            except UnusableLabel as error:
                if source is labels:
                    raise
                message = f"{source.original(error.label)}: {error.message}"
                raise UnusableLabel(label, message, error.remedy) from None
        return self._middlewares[name]

    def _find_definition(
        self, referrer: Labels, name: str
    ) -> tuple[Labels, str, Mapping[str, str]] | None:
        """Return the labels that define a middleware, their stack and its services' names."""
        for service in self._services:
            if name in service.labels.named(MIDDLEWARES):
                return service.labels, self._stack, self._names
        for values in self._deployed:
            labels, stack = Labels(referrer.service, values), values.get(STACK_LABEL, "")
            if name in labels.named(MIDDLEWARES):
                names = {
                    dns_name: other[_SERVICE]
                    for other in self._deployed
                    if other.get(STACK_LABEL) == stack
                    for dns_name in other.get(_DNS_NAMES, "").split()
                }
                return labels, stack, names
        return None

    @cached_property
    def _deployed(self) -> list[Mapping[str, str]]:
        return list(self._deployed_labels())

    def _read_backend(self, router: _Router) -> None:
        labels, label = router.owner.labels, f"{router.group}.service"
        name, _, provider = labels.take(label).lower().partition("@")
        if provider == "internal" and name != "noop":
            message = "Traefik's internal services do not exist in the swarm's router"
            raise UnusableLabel(label, message, "see swarmpy ingress ls")
        if name and provider != "internal":
            owners = (one for one in self._services if name in one.labels.named(SERVICES))
            target = next(owners, None) if provider in LABEL_PROVIDERS else None
            if target is None:
                message = f"no label in this file defines service {labels.take(label)!r}"
                raise UnusableLabel(label, message, "add a loadbalancer.server.port label for it")
        else:
            target, names = router.owner, labels.named(SERVICES)
            name = router.name if router.name in names else "".join(names[:1])
            if name != router.name and len(names) > 1:
                message = f"it could use any of the services {', '.join(names)}"
                raise UnusableLabel(router.group, message, f"choose one with {label}")
        try:
            _read_service(target, name, router.route)
        except UnusableLabel as error:
            if target is router.owner:
                raise
            raise UnusableLabel(label, f"{error.label}: {error.message}", error.remedy) from None
        port = router.route.backends[0].port
        if _is_host_port(target, port):
            if not any(spec.redirect.scheme for spec in router.route.filters) or any(
                match.scheme != "http" for match in router.route.matches
            ):
                message = f"port {port} of {target.name} is published in host mode"
                raise UnusableLabel(router.group, message, "use mode ingress or do not publish it")
            del router.route.backends[:]  # it only redirects, so it needs no backend


def _describe(error: UnusableLabel) -> str:
    return f"{error.message}; {error.remedy}" if error.remedy else error.message


def _validate(route: RouteSpec) -> list[str]:
    errors = ErrorList()
    check_route(route, errors)
    return errors.lines


def _is_enabled(labels: Labels) -> bool:
    try:
        return labels.flag(ENABLE, default=True)
    except UnusableLabel as error:
        labels.warn(
            ENABLE,
            f"prevents deploying the service's routers: {_describe(error)}",
            TRAEFIK_ROUTER_OMITTED,
        )
        return False


def _read_matches(router: _Router, mapped: Mapping[str, str]) -> None:
    """Read the rule, the priority and the entry points."""
    labels, prefix = router.owner.labels, f"{router.group}."
    rule = labels.take(f"{prefix}rule")
    entry_points = labels.texts(f"{prefix}entrypoints")
    router.route.priority = PRIORITY_MAX  # assume the worst if the label is invalid
    # Without a priority, the longer rule wins.
    priority = labels.integer(f"{prefix}priority", low=-(2**63), high=2**63) or len(rule)
    router.route.priority = max(-PRIORITY_MAX, min(priority, PRIORITY_MAX))
    if router.route.priority != priority:
        labels.warn(f"{prefix}priority", f"is out of range; using {router.route.priority}")
    try:
        matches = read_rule(rule)
    except InvalidInput as error:
        raise UnusableLabel(f"{prefix}rule", error.message, error.remedy) from None
    if errors := _validate(RouteSpec(name="rule", matches=matches)):
        raise UnusableLabel(f"{prefix}rule", errors[0], "")
    router.route.matches.extend(matches)
    for name in entry_points:
        if scheme_of(name, mapped) is None:
            labels.warn(f"{prefix}entrypoints", f"is not applied to {name}, which may be private")
    schemes = {scheme for name in entry_points if (scheme := scheme_of(name, mapped)) is not None}
    if len(schemes) == 1:
        _set_scheme(router.route, schemes.pop())


def _set_scheme(route: RouteSpec, scheme: str) -> None:
    for match in route.matches:
        match.scheme = scheme


def _read_tls(router: _Router) -> None:
    """Any certificate resolver means ACME. Without one, the cluster CA signs the certificate."""
    labels, route, label = router.owner.labels, router.route, f"{router.group}.tls"
    resolver, is_requested = labels.take(f"{label}.certresolver"), labels.flag(label)
    options = labels.take(f"{label}.options")
    if options.partition("@")[0] == "default":
        labels.ignore(f"{label}.options", "the router's own TLS settings apply")
    elif options:
        raise UnusableLabel(
            f"{label}.options",
            f"TLS options {options!r} are not supported and may require client certificates",
            "remove the label if they do not",
        )
    hosts = [host for match in route.matches for host in match.hosts]
    if not hosts:
        if (resolver or is_requested) and route.matches:
            labels.warn(label, "gets no certificate: the rule names no host")
    elif resolver and all("." in host and not host.startswith("*") for host in hosts):
        route.tls.acme = True
    elif resolver or is_requested:
        route.tls.cluster = True
        if resolver:
            reason = "ACME needs a full public host name, so the cluster CA signs the certificate"
            labels.ignore(f"{label}.certresolver", reason)
    elif route.matches[0].scheme == "https":
        route.tls.cluster = True
        message = "has no tls.certresolver: the cluster CA signs the certificate"
        labels.warn(f"{router.group}.entrypoints", message)


def _read_service(target: LabelledService, name: str, route: RouteSpec) -> None:
    """Set a route's backend and policy from a Traefik service."""
    labels, prefix = target.labels, f"{SERVICES}{name}.loadbalancer."
    if labels.take(f"{prefix}server.url"):
        raise UnusableLabel(f"{prefix}server.url", "URLs are not supported", "use server.port")
    port = labels.integer(f"{prefix}server.port", target.port, low=1, high=65535)
    fallback = None if labels.take(f"{prefix}server.port") else target.fallback_port
    backend = route.backends.add(service=target.name, port=port, fallback_port=fallback)
    scheme = labels.take(f"{prefix}server.scheme", "http")
    if scheme == "h2c":
        route.policy.version = HTTP_VERSION_2
    elif scheme == "https":
        backend.tls.SetInParent()
        if labels.take(f"{prefix}serverstransport"):
            reason = "the task's certificate is not checked, and no client certificate is sent"
            labels.ignore(f"{prefix}serverstransport", reason)
    elif scheme != "http":
        message = f"upstream scheme {scheme!r} is not supported"
        raise UnusableLabel(f"{prefix}server.scheme", message, "use http, https or h2c")
    if not labels.flag(f"{prefix}passhostheader", default=True):
        labels.ignore(f"{prefix}passhostheader", "the Host header is always forwarded")
    cookie = labels.take(f"{prefix}sticky.cookie.name")
    switches = [labels.take(f"{prefix}sticky{part}").lower() for part in (".cookie", "")]
    if cookie or any(switch not in {"", "false"} for switch in switches):
        route.policy.sticky_cookie = cookie or "swarmpy"
    if path := labels.take(f"{prefix}healthcheck.path"):
        route.policy.health_check.path = path


def _is_host_port(service: LabelledService, port: int) -> bool:
    """Return whether a TCP port is only published in host mode, which routes cannot reach."""
    ports = service.labels.service.value("ports")
    modes = set()
    for item in ports if isinstance(ports, SequenceNode) else ():
        if isinstance(item, Scalar):
            if item.text.removesuffix("/tcp").rpartition(":")[2] == str(port):
                return False
        elif isinstance(item, MappingNode):
            texts = {
                k: e.value.text for k, e in item.entries.items() if isinstance(e.value, Scalar)
            }
            if texts.get("target") == str(port) and texts.get("protocol", "tcp") == "tcp":
                modes.add(texts.get("mode"))
    return modes == {"host"}


def _match_key(route: RouteSpec) -> bytes:
    key = RouteSpec(matches=route.matches, priority=route.priority)
    return key.SerializeToString(deterministic=True)


def _handling(route: RouteSpec) -> RouteSpec:
    return RouteSpec(backends=route.backends, filters=route.filters, policy=route.policy)


def _resolve_duplicates(routers: Sequence[_Router]) -> None:
    """Separate or leave out routers that match the same requests but handle them differently."""
    seen: dict[bytes, _Router] = {}
    for router in sorted(routers, key=lambda router: not router.is_restricted):
        if not router.is_deployed:
            continue
        route = router.route
        first = seen.setdefault(_match_key(route), router)
        if _handling(first.route) == _handling(route):
            continue
        if not route.matches[0].scheme and first.route.HasField("tls") != route.HasField("tls"):
            # In Traefik, a router with TLS only serves HTTPS, and one without only HTTP.
            del seen[_match_key(route)]
            for other in (first, router):
                _set_scheme(other.route, "https" if other.route.HasField("tls") else "http")
                _keep_first(other, seen)
        else:
            _keep_first(router, seen)


def _keep_first(router: _Router, seen: dict[bytes, _Router]) -> None:
    first = seen.setdefault(_match_key(router.route), router)
    if first is not router:
        reason = f"router {first.name!r} matches the same requests; change its rule or priority"
        router.leave_out(f"{router.group}.rule", reason)
        if first.is_restricted:  # it takes the requests, so they cannot fall through
            router.is_restricted = False


def _prevent_fallthrough(omitted: _Router, routers: Sequence[_Router]) -> None:
    """Keep the requests of an omitted, restricted router from reaching a broader route.

    Otherwise, leaving out the router for /admin would expose /admin through the router for /.
    """
    route = omitted.route
    others = [r for r in routers if r.is_deployed and r.route.priority <= route.priority]
    if not route.matches:  # its requests are unknown, so they cannot be blocked selectively
        targets = {omitted.owner.name, *(backend.service for backend in route.backends)}
        for other in others:
            if any(backend.service in targets for backend in other.route.backends):
                reason = f"it could bypass the restrictions of router {omitted.name!r}; fix that"
                other.leave_out(f"{other.group}.rule", reason)
        return
    others = [other for other in others if _may_overlap(route.matches, other.route.matches)]
    extension = omitted.owner.labels.service.value(EXTENSION)
    has_own_routes = isinstance(extension, MappingNode) and "ingress" in extension.entries
    # Another stack may serve the rest of the host.
    is_partial = bool(route.backends) and any(one.path.strip("/") for one in route.matches)
    if not (others or has_own_routes or is_partial):
        return
    priority = min(
        route.priority + any(r.route.priority == route.priority for r in others), PRIORITY_MAX
    )
    omitted.route = RouteSpec(name=route.name, matches=route.matches, priority=priority)
    if _validate(omitted.route):  # the name is the only part that can be invalid
        omitted.route.name = omitted.owner.name
    for other in routers:
        if other.is_deployed and _match_key(other.route) == _match_key(omitted.route):
            reason = f"it could bypass the restrictions of router {omitted.name!r}; fix that"
            other.leave_out(f"{other.group}.rule", reason)
    omitted.is_deployed = True
    message = "gets status 503, so that no other route serves these requests without restrictions"
    omitted.owner.labels.warn(f"{omitted.group}.rule", message, TRAEFIK_ROUTER_OMITTED)


def _may_overlap(first: Iterable[HttpMatch], second: Iterable[HttpMatch]) -> bool:
    """Return whether one request could match both, judging only by scheme and host."""
    for a, b in product(first, second):
        if a.scheme and b.scheme and a.scheme != b.scheme:
            continue
        hosts = [*a.hosts, *b.hosts]
        if not a.hosts or not b.hosts or any(host.startswith("*") for host in hosts):
            return True
        if set(a.hosts) & set(b.hosts):
            return True
    return False


def _report_stream_routers(service: LabelledService) -> None:
    """Warn about TCP and UDP routers.

    Their ports are not published automatically: the entry point's port is not in the labels, and a
    published port would bypass the router's SNI rule, TLS and allow list.
    """
    labels = service.labels
    for protocol in ("tcp", "udp"):
        routers, services = f"traefik.{protocol}.routers.", f"traefik.{protocol}.services."
        for name in labels.named(routers):
            target = labels.take(f"{routers}{name}.service").lower().partition("@")[0]
            target = target or "".join(labels.named(services)[:1])
            port = labels.take(f"{services}{target}.loadbalancer.server.port", "PORT")
            labels.ignore(
                routers + name,
                f"{protocol.upper()} router {name!r} is not deployed; publish the port with "
                f'ports: ["{port}:{port}/{protocol}"], without SNI rules, TLS or middlewares',
                TRAEFIK_ROUTER_OMITTED,
            )
        if labels.named(routers):
            labels.skip(f"traefik.{protocol}")
