"""Findings about Ingresses and the routes of Gateway API."""

from __future__ import annotations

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
