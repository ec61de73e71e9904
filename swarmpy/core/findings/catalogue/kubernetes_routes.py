"""Findings about Ingresses, the routes of Gateway API, and restrictions that are not enforced."""

from swarmpy.core.findings.finding import warning

_ENFORCE = (
    "use nginx's auth-url, auth-type or allowlist-source-range, or the IngressClass of a "
    "controller that supports it; if all clients may have access, remove it"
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
_DROP = "remove that if it is safe"
RESTRICTION_BLOCKS = warning(
    "RestrictionBlocks",
    "{kind} {object} {effect_text}, because SwarmPy cannot enforce {fields}",
    _DROP,
    meaning="A pod, a published port or a claim waits, because its restriction cannot be enforced.",
)
RESTRICTION_NOT_ENFORCED = warning(
    "RestrictionNotEnforced",
    "{kind} {object} is in use, although SwarmPy cannot enforce {fields}",
    _DROP,
)
