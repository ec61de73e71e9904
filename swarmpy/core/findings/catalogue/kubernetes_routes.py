"""Findings about Ingresses and the routes of Gateway API."""

from swarmpy.core.findings.finding import warning

_ENFORCE = (
    "use nginx's auth-url, auth-type or allowlist-source-range, or the IngressClass of a "
    "controller that supports it, or remove it if all clients may have access"
)
INGRESS_BLOCKED = warning(
    "IngressBlocked",
    "Ingress {object} responds with 503, because {annotations} may restrict access and is not "
    "supported",
    _ENFORCE,
)
INGRESS_UNPROTECTED = warning(
    "IngressUnprotected",
    "Ingress {object} is served without {annotations}, which may restrict access and is not "
    "supported",
    _ENFORCE,
)
NO_GATEWAY_CONTROLLER = warning(
    "NoGatewayController",
    "no Gateway controller serves {kind} {objects}",
    "use an Ingress, or install a controller and name its Gateway in spec.parentRefs "
    "(docs/guides/operators.md)",
)
INGRESS_LACKS_USERS = warning(
    "IngressLacksUsers",
    'Ingress {object} responds with 503, because the Secret "{secret}" is missing or has no valid '
    'key "auth"',
    "store the output of htpasswd -nB under that key",
)
INGRESS_LACKS_OBJECT = warning(
    "IngressLacksObject",
    "Ingress {object} needs the {kind} {name}, which does not exist",
    "create it, or correct the name",
)
INGRESS_CLASS_UNDEFINED = warning(
    "IngressClassUndefined",
    "the IngressClass {name} does not exist, so the built-in router serves Ingress {objects} on "
    "the public ports of every node",
    "install its controller, or use the class swarmpy",
)
