"""Findings about ports, routes and requests during an update."""

from swarmpy.core.findings.finding import note, risk, warning
from swarmpy.pb.findings_pb2 import Finding

DIRECT_CLIENTS_NOT_HELD = warning(
    "DirectClientsNotHeld",
    "requests to {objects} can fail during this update, because its clients connect to the "
    "addresses of its tasks",
    "remove endpoint_mode: dnsrr",
)
PORTS_NOT_HELD = warning(
    "PortsNotHeld",
    "requests to {objects} can fail during this update, because host ports, UDP and SCTP are not "
    "held while a task is replaced",
)
TARGET_PORT_CHANGED = warning(
    "TargetPortChanged",
    "requests to {objects} can fail during this update, because other services may still call "
    "port {port}",
    "listen on both ports at first",
)
START_EXCEEDS_HOLD = warning(
    "StartExceedsHold",
    "requests to {object} can fail during this update, because its last start took {seconds_text} "
    "s, which is longer than requests are held",
    "raise x-swarmpy.hold",
)
REQUESTS_CUT = warning(
    "RequestsCut",
    "{object} was stopped with {requests_text} still open at the end of its drain",
    "raise x-swarmpy.drain to give long transfers more time",
    meaning="A task was stopped with open requests. They are cut, unless the application finishes "
    "them within its `stop_grace_period`.",
)
CONNECTIONS_CLOSED = note(
    "ConnectionsClosed",
    "the restart of {objects} closes open connections, so clients must reconnect",
    verbose=True,
)
GATEWAY_MOVED = note(
    "GatewayMoved",
    "network {object} gets the gateway {gateway}, so that a service can have {address}",
)
STATIC_ADDRESS_DROPPED = warning(
    "StaticAddressDropped",
    "{object} does not get {address}, which is the gateway of {network}: {reason_text}{users_text}",
    "{remedy_text}",
    meaning="A service does not get its static address, because the network's gateway has it. The "
    "warning names the services that use this address, and a free one to use instead.",
)
HOST_SHARED = warning(
    "HostShared",
    "{owner} also serves {hosts_text}; {effect_text}",
    meaning="Another stack has a route for the same host.",
)
ROUTE_GETS_NO_REQUESTS = warning(
    "RouteGetsNoRequests",
    "{owner} also serves {hosts_text}; this stack gets no requests for {urls} until that route is "
    "removed, or you give this stack's route a higher priority",
)
LAST_HOST_REMOVED = warning(
    "LastHostRemoved",
    "route {object} loses its last working host, so requests for {hosts} will fail",
    "check the file's variables; to move to a new host, first deploy with both",
)
ROUTE_EXPOSED = risk(
    "RouteExposed",
    "route {object} now {effect_text}",
    "check that the file has not lost a line",
    meaning="A route loses its last access restriction (`basic_auth`, `forward_auth` or `allow`) "
    "or its TLS, or a new route bypasses the restriction.",
)
PRIVATE_ROUTE_SERVED = warning(
    "PrivateRouteServed",
    "route {object} is public until its stack's next deployment, which leaves it out: "
    "{reason_text}",
    meaning="Release 0.7 made a public route of a Traefik router that may be private.",
)
PRIVATE_ROUTE_CLOSED = risk(
    "RouteClosed",
    "route {object} is removed: {reason_text}",
    meaning="A route is no longer served, because its restriction cannot be enforced.",
    code="ServiceRemoved",
)
BINDING_LOST = risk(
    "BindingLost",
    "port {port} of {object} was published only on {previous}, and now opens on {address}",
    "check that the port has not lost its address",
    code="PortExposed",
)
ROUTE_BYPASSED = risk(
    "RouteBypassed",
    "publishing port {port} of {object} lets clients bypass the login or the allowed addresses of "
    "its route",
    "publish it on 127.0.0.1 only",
    code="PortExposed",
)
POLICY_REMOVED = risk(
    "PolicyRemoved",
    "network policy {object} is removed, which admits the connections that it blocks",
    code="PortExposed",
)
HOST_RELEASED = warning(
    "HostReleased",
    "{owner} also has a route for {objects}; once this stack's route is removed, a rollback does "
    "not get these requests back",
)
NO_TRUSTED_PROXY = warning(
    "NoTrustedProxy",
    "{objects}: the swarm has no trusted proxy, so trusted_headers are removed from every request",
    "name the proxy with swarmpy cluster update --trusted-proxy CIDR",
)
IPV6_CLIENTS_HIDDEN = note(
    "Ipv6ClientsHidden",
    "{objects}: on a node that advertises an IPv6 address, clients of published ports appear with "
    "a private address, so rules that trust private ranges admit them",
    "use an ingress route, or set x-swarmpy.proxy_protocol on the port",
)
NETWORK_CHANGED = warning(
    "NetworkChanged",
    "{objects} move to another network, so requests between them fail until all are updated",
    "to avoid that, first add the new network, and remove the old one with a later deployment",
)
CALLERS_LOSE_NAME = warning(
    "CallersLoseName",
    "requests from {objects} to {alias} fail until they are updated, also if the deployment fails",
    "to avoid that, give {successor} the network alias {alias}",
)
WILDCARD_NEEDS_DNS_PROVIDER = warning(
    "WildcardNeedsDnsProvider",
    "route {object} {reason_text}",
    meaning="A wildcard certificate needs a DNS provider.",
)
INGRESS_PORTS_TAKEN = warning(
    "IngressPortsTaken",
    "service {object} takes {ports_text} over from the built-in ingress, which serves no routes "
    "there while the service exists",
)
IDLE_INGRESS_PORTS_TAKEN = note(
    "IdleIngressPortsTaken",
    "service {object} takes {ports_text} over from the built-in ingress, which has no routes",
    verbose=True,
)
LOOPBACK_PORT_PUBLISHED = note(
    "LoopbackPortPublished",
    "ports of {object}: {ports_text}",
    meaning="Names the nodes that publish a loopback port.",
)
LOOPBACK_PORT_TAKEN = warning(
    "LoopbackPortTaken",
    "ports of {object}: {ports_text}",
    meaning="A loopback port is not available on a node.",
)
STOPS_FIRST = warning(
    "StopsFirst",
    "{object} stops first despite start-first, because its new task needs the host port or the "
    "resources of the old one; requests to it wait or fail meanwhile",
)
NOT_LISTENING = warning(
    "NotListening",
    "{object}: {reason_text}",
    meaning="A task runs, but does not listen on a port that is published or routed to it.",
)
_ALLOW_LIST = "restrict clients with the route's allow or the Ingress's allowlist-source-range"
_ADMIT_NODES = f"add an ipBlock with the nodes' addresses, and {_ALLOW_LIST}"
ROUTE_DENIED = warning(
    "RouteDenied",
    "route {object} responds with 503 on the nodes {addresses_text}, because network policy "
    "{policies} does not admit their ingress routers",
    _ADMIT_NODES,
)
ROUTE_BYPASSES_POLICY = warning(
    "RouteBypassesPolicy",
    "on the nodes {addresses_text}, route {object} reaches local tasks despite network policy "
    "{policies}, and cannot reach other tasks",
    _ADMIT_NODES,
)
POLICY_ADMITS_ALL_CLIENTS = warning(
    "PolicyAdmitsAllClients",
    "network policies do not restrict the clients of route {objects}, because the ingress connects "
    "from the nodes' addresses",
    _ALLOW_LIST,
)
RESTORE_OPENS_PORT = warning("RestoreOpensPort", "the restore publishes {ports} of {object}")
RESTORE_CLOSES_PORT = warning("RestoreClosesPort", "the restore closes {ports} of {object}")
RESTORE_KEEPS_PORT_CLOSED = warning(
    "RestoreKeepsPortClosed",
    "{ports} of {object} stays closed, because it would bypass the restrictions of a route",
    "to publish it all the same, deploy a file that has it",
)


def requests_cut(service: str, count: int) -> Finding:
    requests = "1 request" if count == 1 else f"{count} requests"
    return REQUESTS_CUT(service, cut_requests=count, requests_text=requests)
