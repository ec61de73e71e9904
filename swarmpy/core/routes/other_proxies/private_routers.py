"""Finds the Traefik routers whose labels ask for a protection that the ingress cannot give."""

import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

_HTTP: Final = re.compile(
    r"((public|external)[-_]?)?(web|http|(web[-_]?)?(in|un)secured?)([-_]?(public|external|80))?"
)
_HTTPS: Final = re.compile(
    r"((public|external)[-_]?)?(https|(web[-_]?)?(secured?|ssl|tls))([-_]?(public|external|443))?"
)
_PRIVATE: Final = re.compile(r"internal|private|intranet|vpn|tailscale|\blan\b")
_UNVERIFIED: Final = re.compile(r"insecure|skip|ignore|self.?signed|no.?verif")
"""Matches the usual names of a transport that turns the check of a certificate off."""
_ROUTER: Final = re.compile(r"traefik\.http\.routers\.([^.]+)\.rule")
_TRANSPORT: Final = re.compile(r"(traefik\.http\.services\.[^.]+\.loadbalancer\.)serverstransport")


class PrivateRouter(NamedTuple):
    name: str
    label: str
    reason: str
    """With its remedy."""


def scheme_of(entry_point: str, mapped: Mapping[str, str]) -> str | None:
    """Return the scheme of a public entry point, "" if it may be either, or None if it is private.

    `mapped` is `x-swarmpy.entry_points`.
    """
    name = entry_point.lower()
    if name in mapped:
        return mapped[name]
    if name in {"public", "external"}:
        return ""
    return "http" if _HTTP.fullmatch(name) else "https" if _HTTPS.fullmatch(name) else None


def private_routers(labels: Mapping[str, str], mapped: Mapping[str, str]) -> list[PrivateRouter]:
    """Return those among the routers of one service's labels, whose names are in lowercase."""
    names = (found[1] for label in labels if (found := _ROUTER.fullmatch(label)))
    firsts = (next(_obstacles(name, labels, mapped), None) for name in names)
    return [one for one in firsts if one is not None]


def _obstacles(
    router: str, labels: Mapping[str, str], mapped: Mapping[str, str]
) -> Iterator[PrivateRouter]:
    label = f"traefik.http.routers.{router}.entrypoints"
    entry_points = labels.get(label, "").replace(",", " ").split()
    if entry_points and all(scheme_of(one, mapped) is None for one in entry_points):
        reason = (
            f"entry point {entry_points[0]!r} may be private, and the ingress ports are public; "
            f"to serve it there, set x-swarmpy.entry_points: {{{entry_points[0]}: https}} at the "
            "top level, and restrict its clients with an ipAllowList"
        )
        yield PrivateRouter(router, label, reason)
    for label, value in labels.items():
        if label.startswith(("traefik.constraint", "traefik.tags")) and _PRIVATE.search(value):
            reason = "it selects a private Traefik; remove it if all clients may have access"
            yield PrivateRouter(router, label, reason)
        found = _TRANSPORT.fullmatch(label)
        has_tls = found is not None and labels.get(f"{found[1]}server.scheme") == "https"
        if has_tls and value and not _UNVERIFIED.search(value.lower()):
            reason = (
                "the transport may verify the task's certificate, which is not done here; "
                "remove the label if that is not needed"
            )
            yield PrivateRouter(router, label, reason)
