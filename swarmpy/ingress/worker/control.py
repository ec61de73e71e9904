"""Handles the daemon's commands, which arrive on a private socket pair."""

from __future__ import annotations

import gc
import os
import socket
import struct
from typing import Final, cast

from swarmpy.ingress.http1.downstream import Client
from swarmpy.ingress.http2.downstream import Http2Client
from swarmpy.ingress.worker.connection import Connection
from swarmpy.ingress.worker.listener import Door, Listener
from swarmpy.ingress.worker.loop import IN
from swarmpy.ingress.worker.report import owes_answers, report
from swarmpy.ingress.worker.state import Router
from swarmpy.ingress.worker.tls import Certificates
from swarmpy.pb.ingress_local_pb2 import (
    IngressAnswered,
    IngressChange,
    IngressFollowed,
    IngressListeners,
    IngressNews,
    IngressOrder,
)

DESCRIPTORS_MAX: Final = 32
_LENGTH: Final = struct.Struct(">I")


class Control(Connection):
    """The worker's end of the control socket. The worker exits when the other end closes."""

    __slots__ = ("_answered", "_begun", "_certificates", "_descriptors", "_listeners", "_router")

    def __init__(self, router: Router, sock: socket.socket) -> None:
        super().__init__(router.loop, sock)
        self.deadline = 0.0  # run `on_deadline` at every sweep
        self._recv = self._received
        self._router = router
        self._certificates = Certificates()
        self._listeners: list[Listener] = []
        self._descriptors: list[int] = []
        self._answered: int = 0
        """The newest table version that was reported as drained."""
        self._begun: bytes = b""
        """The incomplete command received so far."""

    def _received(self, size: int) -> bytes:
        data, descriptors, _, _ = socket.recv_fds(
            cast("socket.socket", self._socket), size, DESCRIPTORS_MAX
        )
        self._descriptors += descriptors
        return data

    def on_data(self, data: bytes) -> None:
        data = self._begun + data
        at = 0
        while len(data) >= at + _LENGTH.size:
            end = at + _LENGTH.size + _LENGTH.unpack_from(data, at)[0]
            if len(data) < end:
                break
            self._obey(IngressOrder.FromString(data[at + _LENGTH.size : end]))
            at = end
        self._begun = data[at:]

    def _obey(self, order: IngressOrder) -> None:
        match order.WhichOneof("order"):
            case "listeners":
                self._listen(order.listeners)
            case "change":
                self._follow(order.change)
            case "health":
                self._router.site.set_unhealthy(order.health.unhealthy)
            case "tell":
                self._tell(IngressNews(report=report(self._router)))
            case "drain":
                self._drain()
            case None:
                return

    def _listen(self, wanted: IngressListeners) -> None:
        router = self._router
        router.log.every = wanted.log_every
        for one in wanted.listeners:
            sock = socket.socket(fileno=self._descriptors.pop(0))
            sock.setblocking(False)
            certificates = self._certificates if one.tls else None
            door = Door(router, one.port, certificates, list(one.proxies))
            listener = Listener(door, sock)
            self._listeners.append(listener)
            router.loop.add(listener, IN)
        gc.freeze()  # the table is loaded, and most of it is long-lived

    def _follow(self, change: IngressChange) -> None:
        refusal = self._router.site.follow(change)
        if change.has_certificates:
            wrong = self._certificates.follow(change.certificates)
            refusal = refusal or "; ".join(f"{hosts}: {why}" for hosts, why in wrong.items())
        self._tell(IngressNews(followed=IngressFollowed(version=change.version, refusal=refusal)))
        self._tell_answered()

    def _tell_answered(self) -> None:
        version = self._router.site.version
        if self._answered != version and not owes_answers(self.loop):
            self._answered = version
            self._tell(IngressNews(answered=IngressAnswered(version=version)))

    def _drain(self) -> None:
        self._router.is_draining = True
        for listener in self._listeners:
            listener.on_event(0)  # accept connections that are already in the backlog
            listener.close()
        for client in self._clients():
            client.leave_if_idle()

    def _clients(self) -> list[Client | Http2Client]:
        return [one for one in self.loop.handlers() if isinstance(one, Client | Http2Client)]

    def _tell(self, news: IngressNews) -> None:
        data = news.SerializeToString()
        self.write(_LENGTH.pack(len(data)) + data)

    def on_deadline(self) -> None:
        self._tell_answered()
        requests = self._router.log.taken()
        if requests is not None and not self.has_unsent:
            self._tell(IngressNews(requests=requests))
        if self._router.is_draining and not self._clients():
            self.loop.is_stopped = True

    def on_drained(self) -> None:
        """Do nothing: no sender is paused on the control socket."""

    def on_end(self) -> None:
        os._exit(0)  # the daemon is gone, so clients should use another node
