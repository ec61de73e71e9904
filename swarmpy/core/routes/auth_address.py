"""The address of a forward authentication service, and the swarm's service that it names."""

import re
from typing import Final

from swarmpy.errors import InvalidInput
from swarmpy.pb.http_pb2 import ForwardAuth, RouteBackend, RouteSpec

_ADDRESS: Final = re.compile(
    r"(https?)://((\[[0-9a-f:.]+\]|[\w.-]{1,253})(?::(\d{1,5}))?)([/?][!\"%-~]{0,2047})?",
    re.ASCII | re.IGNORECASE,
)
_KUBERNETES_NAME: Final = re.compile(r"([^.]+)\.([^.]+)\.svc(?:\.cluster\.local)?\.?")
ALL_COOKIES: Final = "*"
"""In `ForwardAuth.response_cookies`."""


class AuthAddress:
    """The parts of the service's URL."""

    __slots__ = ("authority", "host", "is_tls", "port", "target")

    def __init__(self, url: str) -> None:
        """Raises InvalidInput."""
        parts = _ADDRESS.fullmatch(url)
        if parts is None or not 0 < int(parts[4] or 80) <= 65535:
            raise InvalidInput(
                f"invalid address {url!r}, expected a URL such as http://auth:4180/verify",
                remedy="write it without credentials, variables or a fragment",
            )
        self.is_tls: bool = parts[1].lower() == "https"
        self.authority: str = parts[2]
        self.host: str = parts[3].strip("[]")
        self.port: int = int(parts[4] or (443 if self.is_tls else 80))
        self.target: str = "/" + (parts[5] or "").removeprefix("/")

    def service(self, namespace: str) -> str:
        """Return the name of the service that the host stands for, or "" for an outside host.

        A service is written as NAME, STACK_NAME or NAME.NAMESPACE.svc[.cluster.local].
        """
        host = self.host
        if name := _KUBERNETES_NAME.fullmatch(host):
            return f"{name[2]}_{name[1]}"
        if "_" in host:
            return host
        is_outside = "." in host or ":" in host or host == "localhost"
        return "" if is_outside else f"{namespace}_{host}"


def auth_backends(route: RouteSpec) -> list[RouteBackend]:
    """Return the services in the swarm that authenticate the requests of a valid route."""
    return [
        RouteBackend(service=one.forward_auth.service, port=auth_port(one.forward_auth))
        for one in route.filters
        if one.forward_auth.service
    ]


def auth_port(spec: ForwardAuth) -> int:
    """Return the port in the address. Raises InvalidInput."""
    return AuthAddress(spec.address).port
