"""Sends one review to a webhook over HTTPS, and returns the JSON of its response."""

import asyncio
import json
import ssl
import zlib
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Final
from urllib.parse import urlsplit
from uuid import uuid4  # noqa: TID251  only for real servers, which no simulation has

import h11

from swarmpy.core.model.kubernetes.kubernetes_object import Object
from swarmpy.core.model.task import reachable_tasks
from swarmpy.core.network.balancer import receives_traffic, target_of
from swarmpy.core.network.node_ports import node_port
from swarmpy.errors import NotFound, SwarmPyError
from swarmpy.kubernetes.decode.pod.scope import to_stored_name
from swarmpy.kubernetes.machinery.validation import decode_base64
from swarmpy.manager.queries.selectors import selected_tasks
from swarmpy.pb.types_pb2 import PROTOCOL_TCP
from swarmpy.rpc.address import join_address
from swarmpy.store.view import View

RESPONSE_MAX_BYTES: Final = 8 << 20
CHUNK_BYTES: Final = 64 * 1024
ENDPOINTS_TRIED: Final = 3
"""How many pods of a Service are tried, as long as none has accepted the connection."""
WAITING_MAX: Final = 256
"""Per webhook, so that one that hangs cannot use up the manager's gRPC calls and sockets."""

_waiting: Counter[str] = Counter()


class CallFailed(Exception):
    """A webhook gave no valid answer. Its failure policy decides what follows."""


@dataclass(frozen=True, slots=True)
class Target:
    addresses: Sequence[tuple[str, int]]
    server_name: str
    """The name that the certificate must have."""
    authority: str
    path: str


async def call(view: View, client_config: Object, review: Object, timeout_s: int) -> Object:
    """Post a review and return the response's body. Redirects are not followed.

    Raises:
        CallFailed
        SwarmPyError: too many calls are waiting for it. No failure policy applies, or a client
            could get past a webhook by keeping it busy.
    """
    key = json.dumps([client_config.get("url"), client_config.get("service")])
    if _waiting[key] >= WAITING_MAX:
        raise SwarmPyError(
            f"{WAITING_MAX} requests are already waiting for a webhook that this one needs",
            remedy="try again later",
        )
    _waiting[key] += 1
    try:
        body = json.dumps(review).encode()
        answer = parse_json(await exchange(view, client_config, body, timeout_s))
    finally:
        _waiting[key] -= 1
        if not _waiting[key]:
            del _waiting[key]
    if not isinstance(answer, dict) or not isinstance(answer.get("response"), dict):
        raise CallFailed(f"expected a JSON {review['kind']} with a response")
    return answer


async def exchange(view: View, client_config: Object, body: bytes, timeout_s: int) -> bytes:
    """Connect, post `body` unless it is empty, and return the response. Raises CallFailed."""
    try:
        async with asyncio.timeout(timeout_s):
            target = find_target(view, client_config, zlib.crc32(body))
            tls = await asyncio.to_thread(_tls_context, client_config.get("caBundle") or "")
            reader, writer = await _connect(target, tls, timeout_s)
            try:
                return body and await _post(reader, writer, target, f"?timeout={timeout_s}s", body)
            finally:
                writer.transport.abort()
    except TimeoutError:
        raise CallFailed(f"no response within {timeout_s} s") from None
    except ssl.SSLCertVerificationError as error:
        unset = "" if client_config.get("caBundle") else " (its caBundle is not set)"
        raise CallFailed(f"untrusted certificate: {error.verify_message}{unset}") from error
    except (OSError, UnicodeError) as error:
        raise CallFailed(str(error) or "the connection was closed") from error
    except h11.ProtocolError as error:
        raise CallFailed("the response is incomplete or is not HTTP/1.1") from error


def new_uid() -> str:
    """Return the ID of a review, which its response has to repeat."""
    return str(uuid4())


def parse_json(data: bytes) -> object:
    """Return the value of a JSON text, or None if it is invalid or has a number that is not."""
    try:
        value = json.loads(data)
        json.dumps(value, allow_nan=False, ensure_ascii=False).encode()
    except ValueError, RecursionError:
        return None
    return value


def find_target(view: View, client_config: Object, choice: int) -> Target:
    """Resolve a `clientConfig`. `choice` spreads the calls over the pods. Raises CallFailed."""
    if (service := client_config.get("service")) is None:
        url = urlsplit(client_config["url"])
        host = url.hostname or ""
        return Target([(host, url.port or 443)], host, url.netloc, url.path or "/")
    namespace, name, port = service["namespace"], service["name"], service.get("port") or 443
    addresses = _endpoints(view, namespace, name, port)
    first = choice % len(addresses)
    host = f"{name}.{namespace}.svc"
    return Target(
        [*addresses[first:], *addresses[:first]][:ENDPOINTS_TRIED],
        host,
        join_address(host, port),
        service.get("path") or "/",
    )


def _endpoints(view: View, namespace: str, name: str, number: int) -> list[tuple[str, int]]:
    """Return the node ports of a Service's ready pods. A manager is not on the pod network."""
    stack_ids = {stack.id for stack in view.stacks.by("name", namespace)}
    named = view.load_balancers.by("name", to_stored_name(namespace, name))
    balancer = next((row for row in named if row.stack_id in stack_ids), None)
    if balancer is None:
        raise CallFailed(f'service "{name}" not found')
    spec = balancer.spec
    if spec.external_name:
        return [(spec.external_name, number)]
    port = next(
        (one for one in spec.ports if (one.port, one.protocol) == (number, PROTOCOL_TCP)), None
    )
    if port is None:
        raise CallFailed(f'no service port {number} found for service "{name}"')
    ready = (task for task in selected_tasks(view, balancer) if receives_traffic(spec, task))
    addresses, reason = [], ""
    for task in reachable_tasks(ready, view.nodes.by_id()):
        try:
            address = view.nodes.get(task.node_id).status.address
            addresses.append((address, node_port(task, target_of(port, task))))
        except NotFound as error:
            reason = f": {error.message}"
    if not addresses:
        raise CallFailed(f'no endpoints available for service "{name}"{reason}')
    return addresses


@lru_cache(maxsize=32)
def _tls_context(bundle: str) -> ssl.SSLContext:
    """Without a bundle, the host's certificate authorities are trusted."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # Go trusts any certificate of a bundle
    context.hostname_checks_common_name = False
    if not bundle:
        context.load_default_certs()
        return context
    try:
        context.load_verify_locations(cadata=decode_base64(bundle).decode("ascii", "ignore"))
    except ValueError, ssl.SSLError:
        raise CallFailed("its caBundle contains no PEM certificate") from None
    return context


async def _connect(
    target: Target, tls: ssl.SSLContext, timeout_s: int
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    for host, port in target.addresses[:-1]:
        try:
            async with asyncio.timeout(timeout_s / ENDPOINTS_TRIED):
                return await asyncio.open_connection(
                    host, port, ssl=tls, server_hostname=target.server_name
                )
        except OSError:
            continue
    host, port = target.addresses[-1]
    return await asyncio.open_connection(host, port, ssl=tls, server_hostname=target.server_name)


async def _post(
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    target: Target,
    query: str,
    body: bytes,
) -> bytes:
    connection = h11.Connection(h11.CLIENT)
    headers = [
        ("Host", target.authority),
        ("User-Agent", "swarmpy-webhook"),
        ("Accept", "application/json"),
        ("Content-Type", "application/json"),
        ("Content-Length", str(len(body))),
        ("Connection", "close"),
    ]
    request = h11.Request(method="POST", target=target.path + query, headers=headers)
    events = (request, h11.Data(body), h11.EndOfMessage())
    writer.write(b"".join(connection.send(event) or b"" for event in events))
    data, received = bytearray(), 0
    while not isinstance(event := connection.next_event(), h11.EndOfMessage):
        if event is h11.NEED_DATA:
            chunk = await reader.read(CHUNK_BYTES)
            if (received := received + len(chunk)) > RESPONSE_MAX_BYTES:
                raise CallFailed(f"the response is larger than {RESPONSE_MAX_BYTES >> 20} MiB")
            connection.receive_data(chunk)
        elif isinstance(event, h11.Data):
            data += event.data
        elif isinstance(event, h11.Response) and not 200 <= event.status_code <= 206:
            note = " (redirects are not followed)" if 300 <= event.status_code < 400 else ""
            raise CallFailed(f"the server responded with HTTP status {event.status_code}{note}")
        elif not isinstance(event, h11.Response | h11.InformationalResponse):
            raise CallFailed("the connection was closed")
    return bytes(data)
