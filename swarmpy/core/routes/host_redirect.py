"""Builds the route that redirects other hosts to a site, for `x-swarmpy.ingress.redirect_from`.

It is an ordinary route without backends, so its hosts get certificates and owners like any other.
"""

from collections.abc import Iterable
from typing import Final

from swarmpy.pb.http_pb2 import HttpFilter, HttpMatch, Redirect, RouteSpec

SERVICES_LABEL: Final = "swarmpy.redirects-to"
"""The site's services, separated by spaces."""


def target_host(site: RouteSpec) -> str:
    """Return the first host of a route that is not a wildcard, or ""."""
    hosts = (host for match in site.matches for host in match.hosts)
    return next((host.lower() for host in hosts if not host.startswith("*")), "")


def redirect_route(site: RouteSpec, hosts: Iterable[str]) -> RouteSpec:
    """Return a route that replaces only the host in the URL of each request for `hosts`."""
    redirect = Redirect(
        regex="^(https?://)[^/:]+", replacement="${1}" + target_host(site), permanent=True
    )
    return RouteSpec(
        name=f"{site.name}-redirect",
        labels={SERVICES_LABEL: " ".join(sorted(services_of(site)))},
        matches=[HttpMatch(hosts=hosts)],
        filters=[HttpFilter(redirect=redirect)],
        tls=site.tls if site.HasField("tls") else None,
        priority=site.priority,
        preserve_path=True,
    )


def services_of(route: RouteSpec) -> set[str]:
    """Return the services with which a route is deployed and rolled back."""
    if route.backends:
        return {backend.service for backend in route.backends}
    return set(route.labels.get(SERVICES_LABEL, "").split())


def redirects_to(route: RouteSpec, site: RouteSpec) -> bool:
    """Return whether `route` is a `redirect_route` of `site`, under any name."""
    if SERVICES_LABEL not in route.labels or not route.matches:
        return False
    expected = redirect_route(site, route.matches[0].hosts)
    expected.name = route.name
    return route == expected
