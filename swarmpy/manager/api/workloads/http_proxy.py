"""Sends one HTTP request to a pod or a Service, for their `proxy` subresource.

The leader writes the request itself, because its method decides which permission it needs.
"""

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import closing, suppress

import h11

from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.model.kubernetes.pod_identity import pod_identity, template_hash
from swarmpy.core.model.task import is_running, is_serving, reachable_tasks
from swarmpy.core.network.balancer import receives_traffic, target_of
from swarmpy.errors import InvalidInput, NotFound, Unavailable
from swarmpy.manager.auth.rbac import namespace_of, permission_for
from swarmpy.manager.kubernetes.permissions import caller_rights
from swarmpy.manager.queries.selectors import selected_tasks
from swarmpy.manager.server import Send
from swarmpy.pb.control_pb2 import PortForwardFrame, ProxyHeader, ProxyRequest, ProxyResponse
from swarmpy.pb.objects_pb2 import LoadBalancer, Service, Task
from swarmpy.pb.specs_pb2 import BalancedPort
from swarmpy.pb.types_pb2 import PROTOCOL_TCP
from swarmpy.store.view import View

PortForward = Callable[[AsyncIterator[PortForwardFrame], Send], Awaitable[None]]
CHUNK_BYTES = 64 * 1024
_HOP_HEADERS = frozenset({
    b"connection", b"content-length", b"expect", b"host", b"keep-alive", b"te", b"trailer",
    b"transfer-encoding", b"upgrade",
})  # fmt: skip


async def proxy(view: View, forward: PortForward, request: ProxyRequest, send: Send) -> None:
    """Send the response's head, and then its body. Redirects are not followed."""
    task, port = (_service_target if request.is_service else _pod_target)(view, request)
    if not any((one.target, one.protocol) == (port, PROTOCOL_TCP) for one in task.ports):
        if not task.addresses:  # On the host's network, it may be any program's port.
            raise InvalidInput(f"the pod does not declare port {port}", remedy="add it to `ports`")
        if rights := caller_rights(view):  # It may listen only on the pod's loopback interface.
            rights.require([permission_for(view, "create", "pods/portforward", task)])
    near, far = socket.socketpair()
    with near, far:
        async with raising_first_error() as group:
            relay = group.create_task(_relay(forward, task, port, far))
            try:
                await _exchange(request, near.dup(), send)
            except h11.LocalProtocolError as error:
                raise InvalidInput("invalid method, path or header in the request") from error
            except (OSError, h11.RemoteProtocolError) as error:
                raise Unavailable(
                    f"port {port} of {request.name} sent no valid HTTP response",
                    remedy="check the port, and use https:NAME:PORT only if it expects TLS",
                ) from error
            relay.cancel()


def _pod_target(view: View, request: ProxyRequest) -> tuple[Task, int]:
    namespace = request.namespace
    for service in (row for row in view.services if namespace_of(view, row) == namespace):
        for task in filter(is_running, view.tasks.by("service_id", service.id)):
            name = task.pod.name or (
                pod_identity(service, task, namespace, template_hash(task.spec), "").name
            )
            if name != request.name:
                continue
            named = (one.target for one in task.ports if request.port in {"", one.name})
            port = str(next(named, request.port or (443 if request.tls else 80)))
            if not (port.isdecimal() and len(port) <= 5 and 0 < int(port) < 1 << 16):
                raise InvalidInput(f"pod {name} has no port {port!r}")
            return task, int(port)
    raise NotFound(f'pods "{request.name}" not found, or not running')


def _service_target(view: View, request: ProxyRequest) -> tuple[Task, int]:
    """Return a ready pod. An ExternalName or written Endpoints could name any host."""
    rows: list[LoadBalancer | Service] = [
        row
        for table in ("load_balancers", "services")
        for name in (f"{request.namespace}_{request.name}", request.name)
        for row in view.table(table).by("name", name)
        if namespace_of(view, row) == request.namespace
    ]
    if not rows:
        raise NotFound(f'services "{request.name}" not found')
    if isinstance(row := rows[0], LoadBalancer):
        ports = list(row.spec.ports)
        tasks = [task for task in selected_tasks(view, row) if receives_traffic(row.spec, task)]
    else:
        ports = [
            BalancedPort(
                name=one.name, protocol=one.protocol, port=one.published, target=one.target
            )
            for one in row.ports
            if one.published
        ]
        tasks = list(filter(is_serving, view.tasks.by("service_id", row.id)))
    for port in ports:
        if port.protocol == PROTOCOL_TCP and request.port in {"", port.name, str(port.port)}:
            for task in reachable_tasks(tasks, view.nodes.by_id()):
                if target := target_of(port, task):
                    return task, target
    raise Unavailable(
        f'no endpoints available for service "{request.name}"',
        remedy="check that it has this TCP port and selects a ready pod",
    )


async def _relay(forward: PortForward, task: Task, port: int, sock: socket.socket) -> None:
    reader, writer = await asyncio.open_connection(sock=sock.dup())

    async def frames() -> AsyncIterator[PortForwardFrame]:
        yield PortForwardFrame(task=task.id, port=port)
        while data := await reader.read(CHUNK_BYTES):
            yield PortForwardFrame(data=data)

    async def receive(frame: PortForwardFrame) -> None:
        writer.write(frame.data)
        await writer.drain()
        if frame.eof:
            writer.write_eof()

    with closing(writer), suppress(OSError):
        await forward(frames(), receive)
        writer.write_eof()


async def _exchange(request: ProxyRequest, sock: socket.socket, send: Send) -> None:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT) if request.tls else None
    if tls:  # As in Kubernetes, the pod's certificate is not verified.
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    reader, writer = await asyncio.open_connection(
        sock=sock, ssl=tls, server_hostname="" if tls else None
    )
    headers = [
        (b"Host", request.name.encode()),
        (b"Connection", b"close"),
        (b"Content-Length", b"%d" % len(request.body)),
        *((one.name, one.value) for one in request.headers if one.name.lower() not in _HOP_HEADERS),
    ]
    connection = h11.Connection(h11.CLIENT)
    try:
        head = h11.Request(
            method=request.method.encode(), target=b"/" + request.path, headers=headers
        )
        writer.write(connection.send(head) + request.body)
        while True:
            event = connection.next_event()
            if event is h11.NEED_DATA:
                connection.receive_data(await reader.read(CHUNK_BYTES))
            elif isinstance(event, h11.Response):
                kept = [
                    ProxyHeader(name=k, value=v) for k, v in event.headers if k not in _HOP_HEADERS
                ]
                await send(ProxyResponse(status=event.status_code, headers=kept))
            elif isinstance(event, h11.Data):
                await send(ProxyResponse(data=bytes(event.data)))
            elif not isinstance(event, h11.InformationalResponse):
                return
    finally:
        writer.transport.abort()
