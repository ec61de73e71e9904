"""Translates Traefik version 1 labels to their current equivalents.

Source: https://doc.traefik.io/traefik/v1.7/configuration/backends/docker/#on-containers
"""

import re
from collections.abc import Iterator, Mapping

RULE = "frontend.rule"
_LABEL = re.compile(
    r"traefik\.(?:(?!(?:frontend|backend|http|tcp|udp)\.)([^.]+)\.)?"
    r"((?:frontend|backend)\..+|port|protocol)"
)
"""The optional segment name, and the option."""

_ROUTER = "routers.{}."
_BALANCER = "services.{}.loadbalancer."
_MIDDLEWARE = "middlewares.{}."
OPTIONS = {
    "port": f"{_BALANCER}server.port",
    "protocol": f"{_BALANCER}server.scheme",
    "backend.healthcheck.path": f"{_BALANCER}healthcheck.path",
    "backend.loadbalancer.sticky": f"{_BALANCER}sticky",
    "backend.loadbalancer.stickiness": f"{_BALANCER}sticky",
    "backend.loadbalancer.stickiness.cookiename": f"{_BALANCER}sticky.cookie.name",
    "frontend.passhostheader": f"{_BALANCER}passhostheader",
    "frontend.entrypoints": f"{_ROUTER}entrypoints",
    "frontend.priority": f"{_ROUTER}priority",
    "frontend.auth.basic": f"{_MIDDLEWARE}basicauth.users",
    "frontend.whitelistsourcerange": f"{_MIDDLEWARE}ipallowlist.sourcerange",
    "frontend.redirect.regex": f"{_MIDDLEWARE}redirectregex.regex",
    "frontend.redirect.replacement": f"{_MIDDLEWARE}redirectregex.replacement",
}
"""{} stands for the name that a frontend's router, service and middleware share."""
GROUPS = {
    "frontend.auth.basic.": "basicauth.",
    "frontend.auth.forward.": "forwardauth.",
    "frontend.auth.digest.": "digestauth.",
    "frontend.auth.": "basicauth.",
    "frontend.whitelist.": "ipallowlist.",
    "frontend.passtlsclientcert.": "passtlsclientcert.",
    "frontend.passtlscert": "passtlsclientcert.pem",
    "frontend.headers.": "headers.",
    "backend.buffering.": "buffering.",
}
"""Option prefixes and their middlewares. The first match applies."""
_OFF_BY_DEFAULT = {"frontend.passtlscert", "frontend.whitelist.usexforwardedfor"}


def translate_v1(labels: Mapping[str, str], service: str) -> tuple[dict[str, str], dict[str, str]]:
    """Return the translated labels, and the original name of each new label.

    Each segment (`traefik.SEGMENT.frontend.rule`) becomes a router and inherits the labels without
    a segment. Labels without an equivalent are kept, so that they are reported as unused.
    """
    segments: dict[str, dict[str, str]] = {"": {}}
    for label in labels:
        if found := _LABEL.fullmatch(label):
            segments.setdefault(found[1] or "", {})[found[2]] = label
    values, originals = dict(labels), {}
    for segment, own in segments.items():
        if RULE not in own:
            continue
        name = f"{service}-{segment}" if segment else service
        sources = segments[""] | own
        options = {option: labels[label] for option, label in sources.items()}
        if segment and "protocol" not in options:
            # Give the segment its own service, so that it does not use another segment's port.
            values[f"traefik.http.{OPTIONS['protocol'].format(name)}"] = "http"
        for option in options:
            for template, value in _translate(option, options):
                label = "traefik.http." + template.replace("{}", name, 1)
                values.pop(sources[option], None)
                values[label], originals[label] = value, sources[option]
                if template.startswith(_MIDDLEWARE):
                    reference = f"traefik.http.routers.{name}.middlewares"
                    values[reference], originals[reference] = name, sources[RULE]
    return values, originals


def _translate(option: str, options: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield the label templates and values that replace one option."""
    value = options[option]
    if option == RULE:
        yield from _translate_rule(value)
    elif option in OPTIONS:
        yield OPTIONS[option], value
    elif option == "frontend.redirect.entrypoint" and value in {"https", "websecure"}:
        yield f"{_MIDDLEWARE}redirectscheme.scheme", "https"
        yield f"{_ROUTER}tls", "true"
    elif option == "frontend.redirect.permanent":
        yield from ((f"{_MIDDLEWARE}{kind}.permanent", value) for kind in _redirects(options))
    elif found := re.fullmatch(r"frontend\.(headers\.custom(?:request|response)headers)", option):
        for header in value.split("||"):
            name, _, text = header.partition(":")
            yield f"{_MIDDLEWARE}{found[1]}.{name.strip().lower()}", text.strip()
    elif option not in _OFF_BY_DEFAULT or value.lower() != "false":
        prefix = next((prefix for prefix in GROUPS if option.startswith(prefix)), None)
        if prefix is not None:
            yield _MIDDLEWARE + GROUPS[prefix] + option.removeprefix(prefix), value


def _redirects(options: Mapping[str, str]) -> Iterator[str]:
    if "frontend.redirect.regex" in options:
        yield "redirectregex"
    if options.get("frontend.redirect.entrypoint") in {"https", "websecure"}:
        yield "redirectscheme"


def _translate_rule(text: str) -> Iterator[tuple[str, str]]:
    """Split a rule such as `Host:a.example;PathPrefixStrip:/api` into a rule and middlewares."""
    matchers = []
    for part in filter(str.strip, text.split(";")):
        kind, _, arguments = (piece.strip() for piece in part.partition(":"))
        match kind.lower():
            case "addprefix":
                yield f"{_MIDDLEWARE}addprefix.prefix", arguments
            case "replacepath":
                yield f"{_MIDDLEWARE}replacepath.path", arguments
            case "replacepathregex":
                regex, _, replacement = arguments.partition(" ")
                yield f"{_MIDDLEWARE}replacepathregex.regex", regex
                yield f"{_MIDDLEWARE}replacepathregex.replacement", replacement.strip()
            case lowered:
                if lowered.endswith("strip"):
                    kind = kind[: -len("strip")]
                    yield f"{_MIDDLEWARE}stripprefix.prefixes", arguments
                quoted = ", ".join(f"`{value.strip()}`" for value in arguments.split(","))
                matchers.append(f"{kind}({quoted})")
    yield f"{_ROUTER}rule", " && ".join(matchers)
