"""Builds the URLs at which a browser reaches a route or a port."""

from collections.abc import Iterator
from urllib.parse import quote

from swarmpy.pb.http_pb2 import PATH_MATCH_REGEX, RouteSpec
from swarmpy.pb.objects_pb2 import Node

DEFAULT_PORTS = {"http": 80, "https": 443}


def browser_url(scheme: str, host: str, port: int, path: str = "") -> str:
    """Return the URL, or "" if the host is empty or a wildcard."""
    if not host or "*" in host:
        return ""
    host = f"[{quote(host, safe=':')}]" if ":" in host else quote(host, safe="")
    suffix = "" if port == DEFAULT_PORTS[scheme] else f":{port}"
    return f"{scheme}://{host}{suffix}/{quote(path.removeprefix('/'), safe='/%')}"


def route_urls(route: RouteSpec, entry: Node, address: str) -> Iterator[tuple[str, str]]:
    """Yield a label and the `browser_url` for each host and path of a route.

    The ports are those of the ingress on `entry`. A match without hosts gets `address`.
    """
    ports = entry.description.ingress_ports
    port_of = dict(zip(DEFAULT_PORTS, ports, strict=True)) if len(ports) == 2 else DEFAULT_PORTS
    for match in route.matches:
        scheme = match.scheme if match.scheme in DEFAULT_PORTS else ""
        scheme = scheme or ("https" if route.HasField("tls") else "http")
        path = "" if match.path_match == PATH_MATCH_REGEX else match.path
        for host in match.hosts or [""]:
            url = browser_url(scheme, host or address, port_of[scheme], path)
            yield f"{host or '*'}{path.removesuffix('/')}", url
