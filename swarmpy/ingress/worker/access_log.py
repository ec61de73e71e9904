"""Which requests are told: all that fail, and of the others a share."""

from __future__ import annotations

from typing import Final

from swarmpy.core.routes.request import Request
from swarmpy.pb.ingress_local_pb2 import IngressRequest, IngressRequests

TOLD_MAX: Final = 100
"""Between two calls of `taken`. A flood of errors must not become a flood of lines."""


class AccessLog:
    """Collects them until the daemon is told."""

    __slots__ = ("_left", "_requests", "_untold", "every")

    def __init__(self) -> None:
        self.every: int = 100
        """Of so many that do not fail one is told; 0: none."""
        self._left: int = 1
        self._requests: list[IngressRequest] = []
        self._untold: int = 0

    def wants(self, status: int) -> bool:
        """Say whether to `add` a request that was answered so."""
        self._left -= 1
        if self._left <= 0 < self.every:
            self._left = self.every
        elif status < 500:
            return False
        if len(self._requests) < TOLD_MAX:
            return True
        self._untold += 1
        return False

    def add(self, name: bytes, request: Request, status: int, took_s: float) -> IngressRequest:
        """Return what will be told of it, for the caller to say more."""
        told = IngressRequest(
            id=name.decode(),
            client=request.forwarded.client,
            method=request.method.decode(),
            url=request.url.decode(errors="replace"),
            status=status,
            took_s=took_s,
        )
        self._requests.append(told)
        return told

    def taken(self) -> IngressRequests | None:
        """Return what is to be told, once."""
        if not self._requests:
            return None
        told = IngressRequests(requests=self._requests, untold=self._untold)
        self._requests = []
        self._untold = 0
        return told
