"""Handles the parent's commands, which arrive on a private socket pair."""

import gc
import os
import socket
import struct
from typing import Final, cast

from swarmpy.ingress.http1.downstream import Http1Downstream
from swarmpy.ingress.http2.downstream import Http2Downstream
from swarmpy.ingress.worker.connection import Connection
from swarmpy.ingress.worker.listener import Listener, ProtocolChain
from swarmpy.ingress.worker.loop import IN, NEVER
from swarmpy.ingress.worker.overload import OverloadGuard, buffer_limit_bytes
from swarmpy.ingress.worker.report import build_report, draining_traffic
from swarmpy.ingress.worker.state import WorkerState
from swarmpy.ingress.worker.tls import Certificates
from swarmpy.pb.http_pb2 import TaskTraffic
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


class ControlConnection(Connection):
    """The worker's end of the control socket. The worker exits when the other end closes."""

    __slots__ = (
        "_certificates",
        "_descriptors",
        "_drain_at",
        "_draining",
        "_listeners",
        "_overload_guard",
        "_partial",
        "_router",
    )

    def __init__(self, router: WorkerState, sock: socket.socket) -> None:
        super().__init__(router.loop, sock)
        self.deadline = 0.0  # run `on_deadline` at every sweep
        self._recv = self._recv_with_fds
        self._router = router
        self._certificates = Certificates()
        self._overload_guard = OverloadGuard(router, buffer_limit_bytes())
        self._listeners: list[Listener] = []
        self._descriptors: list[int] = []
        self._draining: list[TaskTraffic] = []
        """The traffic to removed upstreams, as last reported."""
        self._drain_at: float = NEVER
        """When to close the idle client connections, during a drain."""
        self._partial: bytes = b""
        """The incomplete command received so far."""

    def _recv_with_fds(self, size: int) -> bytes:
        data, descriptors, _, _ = socket.recv_fds(
            cast("socket.socket", self._socket), size, DESCRIPTORS_MAX
        )
        self._descriptors += descriptors
        return data

    def on_data(self, data: bytes) -> None:
        data = self._partial + data
        at = 0
        while len(data) >= at + _LENGTH.size:
            end = at + _LENGTH.size + _LENGTH.unpack_from(data, at)[0]
            if len(data) < end:
                break
            self._handle_command(IngressOrder.FromString(data[at + _LENGTH.size : end]))
            at = end
        self._partial = data[at:]

    def _handle_command(self, order: IngressOrder) -> None:
        match order.WhichOneof("order"):
            case "listeners":
                self._listen(order.listeners)
            case "change":
                self._update(order.change)
            case "health":
                self._router.config.set_unhealthy(order.health.unhealthy)
                self._router.is_isolated = order.health.is_isolated
            case "tell":
                self._send_message(IngressNews(report=build_report(self._router)))
            case "trace":
                self._router.log.trace(order.trace, self.loop.now)
            case "drain":
                self._drain(order.drain.idle_grace_s)
            case None:
                return

    def _listen(self, config: IngressListeners) -> None:
        router = self._router
        router.log.every = config.log_every
        for one in config.listeners:
            sock = socket.socket(fileno=self._descriptors.pop(0))
            sock.setblocking(False)
            certificates = self._certificates if one.tls else None
            chain = ProtocolChain(router, one.port, certificates, list(one.proxies))
            listener = Listener(chain, sock)
            self._listeners.append(listener)
            router.loop.add(listener, IN)
        gc.freeze()  # the table is loaded, and most of it is long-lived

    def _update(self, change: IngressChange) -> None:
        error = self._router.config.update(change)
        if change.has_certificates:
            errors = self._certificates.update(change.certificates)
            error = error or "; ".join(f"{hosts}: {reason}" for hosts, reason in errors.items())
        self._report_draining()
        self._send_message(
            IngressNews(followed=IngressFollowed(version=change.version, refusal=error))
        )

    def _report_draining(self) -> None:
        draining = draining_traffic(self.loop)
        if draining != self._draining:
            self._draining = draining
            report = IngressAnswered(version=self._router.config.version, traffic=draining)
            self._send_message(IngressNews(answered=report))

    def _drain(self, idle_grace_s: float) -> None:
        self._router.is_draining = True
        self._router.has_successor = idle_grace_s > 0  # only a handover has a grace period
        self._router.config.end_holds()  # this worker gets no further table
        for listener in self._listeners:
            listener.on_event(0)  # accept connections that are already in the backlog
            listener.close()
        self._drain_at = self.loop.now + idle_grace_s
        self._drain_clients_if_due()

    def _drain_clients_if_due(self) -> None:
        if self.loop.now >= self._drain_at:
            self._drain_at = NEVER
            for client in self._clients():
                client.drain()

    def _clients(self) -> list[Http1Downstream | Http2Downstream]:
        return [
            one
            for one in self.loop.handlers()
            if isinstance(one, Http1Downstream | Http2Downstream)
        ]

    def _send_message(self, message: IngressNews) -> None:
        data = message.SerializeToString()
        self.write(_LENGTH.pack(len(data)) + data)

    def on_deadline(self) -> None:
        if self._draining:
            self._report_draining()
        self._router.config.release_held()
        self._overload_guard.check()
        self._router.log.expire_traces(self.loop.now)
        if not self.has_unsent:  # an empty message is a heartbeat
            self._send_message(IngressNews(requests=self._router.log.flush()))
        self._drain_clients_if_due()
        if self._router.is_draining and self._drain_at == NEVER and not self._clients():
            self.loop.is_stopped = True

    def on_drained(self) -> None:
        """Do nothing: no sender is paused on the control socket."""

    def on_end(self) -> None:
        os._exit(0)  # the parent is gone, so clients should use another node
