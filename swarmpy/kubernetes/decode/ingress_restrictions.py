"""Decides whether an unsupported annotation of an Ingress may restrict access.

As with Traefik labels, an ingress controller's setting does unless it is known not to.
"""

import re
from collections.abc import Sequence

from swarmpy.core.findings.catalogue.kubernetes_routes import INGRESS_BLOCKED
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
    "router.entrypoints": {"web", "websecure", "http", "https"},
    "frontend-entry-points": {"http", "https"},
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


def may_restrict_access(name: str, value: str) -> bool:
    if not _CONTROLLER.match(name) or value.strip() in {"", "false"}:
        return False
    key = name.rpartition("/")[2].lower()
    if key.endswith(("snippet", "snippets")) and "nginx" in name:
        directives = map(str.lstrip, _STRING_OR_COMMENT.sub("", value).split(";"))
        return not all(map(_HARMLESS_DIRECTIVE.match, filter(None, directives)))
    if key in _HARMLESS_VALUES:
        return not _HARMLESS_VALUES[key].issuperset(map(str.strip, value.split(",")))
    if _AUTH_TUNING.match(key):
        return False
    return bool(_RESTRICTING.search(key)) or not _HARMLESS.search(key)


def refuse_restrictions(names: Sequence[str]) -> None:
    """Raise InvalidInput if a route that serves requests would get any such annotations."""
    if names:
        raise InvalidInput(
            f"metadata.annotations: {', '.join(names)} may restrict access and is not supported",
            remedy=INGRESS_BLOCKED.remedy,
        )
