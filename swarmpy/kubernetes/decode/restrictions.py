"""Decides whether an unsupported annotation of an Ingress or a Service may restrict access.

As with Traefik labels, an ingress controller's setting does unless it is known not to.
"""

import re
from collections.abc import Sequence

from swarmpy.core.findings.catalogue.kubernetes_routes import INGRESS_BLOCKED, RESTRICTION_BLOCKS
from swarmpy.core.routes.other_proxies.private_routers import scheme_of
from swarmpy.errors import InvalidInput

_CONTROLLER = re.compile(
    r"[^/]*(ingress|nginx|traefik|haproxy|konghq|contour|apisix|higress|ngrok|bunkerweb)[^/]*/"
    r"|zalando\.org/skipper-|traefik\."
)
_AUTH_TUNING = re.compile(r"auth-(cache|keepalive|method|secret-type|signin|request-redir|always)")
_RESTRICTING = re.compile(r"auth|jwt|oidc|secur|list\b|deny|client-ca|mtls|snippet|verify-cl")
_HARMLESS = re.compile(
    r"timeout|buffer|body|keep-?alive|retr(y|ies)|upstream|backend|balanc|lb-method|affinity|sticky"
    r"|cookie|canary|health|redirect|rewrite|regex|path|prefix|preserve|app-root|alias|cors|hsts"
    r"|proxy|ssl|cert|http2|https|grpc|websocket|protocol|gzip|compress|error|custom-.*headers"
    r"|\blogs?\b|tracing|telemetry|mirror|priority|satisfy|conn|limit-rate|rule.type|router\.tls"
    r"|service\.|observability|target|listen-ports|group\.|tags|subnets|success-codes|url-map"
    r"|forwarding-rule|static-ip|address-type|server-tokens"
)
_HARMLESS_VALUES = {
    "router.tls.options": {"default"},
    "scheme": {"internet-facing"},
    "ssl-passthrough": set(),  # The service may require client certificates.
}
_STRING_OR_COMMENT = re.compile(r"""(?<!\S)(?:"[^"\\]*"|'[^'\\]*'|#.*)""")
_HARMLESS_DIRECTIVE = re.compile(
    r"(add_header|more_(set|clear)_headers|expires|charset|gzip\w*|\w+_timeout|\w+_buffer\w*"
    r"|client_max_body_size|access_log|proxy_(http_version|hide_header)"
    r"|proxy_set_header\s+(?i:upgrade|connection|host|x-real-ip|x-forwarded-(for|proto|host)))\s"
)
_BALANCER = re.compile(r"load-?balancer|\blb\b|\belb\b|\bslb\b|firewall|metallb|azure-allowed")
_PRIVATE_BALANCER = re.compile(
    r"internal(-subnet(id)?)?$|-private$|is-private|disable-public|source-ranges|prefix-lists"
    r"|allow(ed)?-(ip|service|rules|cidr)|deny-(rules|all)|security-groups$|acl|access-control"
    r"|firewall-id"
)
_PRIVATE_VALUE = re.compile(r"internal|intranet|private|inner")
ANY_SOURCE = frozenset({"0.0.0.0/0", "::/0"})


def restricts_balancer(name: str, value: str) -> bool:
    """Return whether an annotation of a LoadBalancer Service limits its clients in some cloud."""
    name, value = name.lower(), value.strip().lower()
    if not _BALANCER.search(name) or value in {"", "false"}:
        return False
    if "source-ranges" in name and ANY_SOURCE.issuperset(map(str.strip, value.split(","))):
        return False
    return bool(_PRIVATE_BALANCER.search(name) or _PRIVATE_VALUE.fullmatch(value))


def may_restrict_access(name: str, value: str) -> bool:
    if not _CONTROLLER.match(name) or value.strip() in {"", "false"}:
        return False
    key = name.rpartition("/")[2].lower()
    if key.endswith(("snippet", "snippets")) and "nginx" in name:
        directives = map(str.lstrip, _STRING_OR_COMMENT.sub("", value).split(";"))
        return not all(map(_HARMLESS_DIRECTIVE.match, filter(None, directives)))
    if key in {"router.entrypoints", "frontend-entry-points"}:
        return all(scheme_of(one.strip(), {}) is None for one in value.split(","))
    if key in _HARMLESS_VALUES:
        return not _HARMLESS_VALUES[key].issuperset(map(str.strip, value.split(",")))
    if _AUTH_TUNING.match(key):
        return False
    return bool(_RESTRICTING.search(key)) or not _HARMLESS.search(key)


def refuse_restrictions(kind: str, names: Sequence[str]) -> None:
    """Raise InvalidInput if an object of this kind that is in effect would get any restrictions."""
    if names:
        raise InvalidInput(
            f"{', '.join(names)} may restrict access and is not supported",
            remedy=(INGRESS_BLOCKED if kind == "Ingress" else RESTRICTION_BLOCKS).remedy,
        )
