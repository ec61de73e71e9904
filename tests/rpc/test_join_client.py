import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import pytest

from swarmpy.errors import (
    InvalidInput,
    NoLeader,
    PermissionDenied,
    SwarmPyError,
    TokenRefused,
    Unavailable,
)
from swarmpy.pb.join_pb2 import JoinOffer, JoinRequest, JoinResponse
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER
from swarmpy.rpc.cluster_port import JOIN_PROTOCOL, ClusterPort
from swarmpy.rpc.frames import read_frame, write_frame
from swarmpy.rpc.join_client import join
from swarmpy.rpc.peer import Peer
from swarmpy.rpc.streams import on_streams
from swarmpy.security.certificates import new_key_and_csr
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.tokens import mint
from tests.rpc.open_port import opened
from tests.security.certificate_makers import authority, node

SECRET = b"0123456789abcdef"
KEY, CSR = new_key_and_csr()
TOKEN = mint(NODE_ROLE_WORKER, authority().digest, "token1", SECRET)

Responder = Callable[[JoinRequest], JoinResponse]


def granted(request: JoinRequest) -> JoinResponse:
    ca = authority()
    certificate = ca.sign(
        request.csr_pem,
        node_id="new1",
        role=NODE_ROLE_WORKER,
        cluster_id="cluster1",
        ttl_s=60,
        now_s=time.time(),
    )
    return JoinResponse(node_id="new1", cluster_id="cluster1", certificate_pem=certificate)


@asynccontextmanager
async def manager(
    respond: Responder, identity: NodeIdentity | None = None
) -> AsyncIterator[tuple[str, list[JoinRequest]]]:
    """Yield the address of a fake manager and the list of requests that it has received."""
    identity, seen = identity or node("manager1"), list[JoinRequest]()

    async def serve(
        reader: asyncio.StreamReader, writer: asyncio.StreamWriter, _peer: Peer | None
    ) -> None:
        await write_frame(writer, JoinOffer(ca_certificate_pem=authority().ca_certificate_pem))
        seen.append(await read_frame(reader, JoinRequest))
        await write_frame(writer, respond(seen[-1]))

    port = ClusterPort(lambda: identity)
    port.register(JOIN_PROTOCOL, on_streams(serve), needs_certificate=False)
    async with opened(port) as address:
        yield address, seen


def now_ms() -> int:
    return int(time.time() * 1000)


async def test_a_token_is_exchanged_for_a_certificate() -> None:
    async with manager(granted) as (address, seen):
        response = await join(address, TOKEN, CSR, now_ms())
    assert (seen[0].token_id, seen[0].secret) == ("token1", SECRET)
    identity = NodeIdentity.read(response.certificate_pem, KEY, response.ca_certificate_pem)
    assert identity.node_id == "new1"


@pytest.mark.parametrize(
    ("identity", "token_swarm", "ahead_ms", "error", "message"),
    [
        pytest.param(
            node("m"), "cluster2", 0, TokenRefused, "different swarm", id="token of another swarm"
        ),
        pytest.param(
            node("w", NODE_ROLE_WORKER), "cluster1", 0, PermissionDenied, "worker", id="worker"
        ),
        pytest.param(
            node("x", cluster_id="cluster2"),
            "cluster1",
            0,
            PermissionDenied,
            "not signed by the cluster CA",
            id="impostor",
        ),
        pytest.param(
            node("m"), "cluster1", 10**8, InvalidInput, "host's time is", id="clock a day ahead"
        ),
    ],
)
async def test_the_secret_is_sent_only_to_a_verified_manager(
    identity: NodeIdentity,
    token_swarm: str,
    ahead_ms: int,
    error: type[SwarmPyError],
    message: str,
) -> None:
    token = mint(NODE_ROLE_WORKER, authority(token_swarm).digest, "token1", SECRET)
    async with manager(granted, identity) as (address, seen):
        with pytest.raises(error, match=message) as caught:
            await join(address, token, CSR, now_ms() + ahead_ms)
    assert not seen
    assert caught.value.remedy


@pytest.mark.parametrize(
    "refused",
    [
        TokenRefused("this token was used up", remedy="make another"),
        NoLeader.counted(1, 3),
        InvalidInput("the clocks differ by 400 s", remedy="set them"),
    ],
    ids=lambda error: type(error).__name__,
)
async def test_the_error_of_the_manager_is_raised_on_the_client(refused: SwarmPyError) -> None:
    refusal = JoinResponse(
        error=refused.message, remedy=refused.remedy, error_class=type(refused).__name__
    )
    async with manager(lambda _: refusal) as (address, _seen):
        with pytest.raises(type(refused)) as caught:
            await join(address, TOKEN, CSR, now_ms())
    assert (caught.value.message, caught.value.remedy) == (refused.message, refused.remedy)


async def test_a_certificate_for_another_key_is_rejected() -> None:
    other = JoinRequest(csr_pem=new_key_and_csr()[1])
    async with manager(lambda _: granted(other)) as (address, _seen):
        with pytest.raises(InvalidInput, match="does not match this node's key"):
            await join(address, TOKEN, CSR, now_ms())


async def test_a_certificate_from_another_ca_is_rejected() -> None:
    foreign = JoinResponse(certificate_pem=node("new1", cluster_id="cluster2").certificate_pem)
    async with manager(lambda _: foreign) as (address, _seen):
        with pytest.raises(PermissionDenied, match="another CA"):
            await join(address, TOKEN, CSR, now_ms())


async def test_a_disconnect_during_the_join_raises_unavailable() -> None:
    def die(_: JoinRequest) -> JoinResponse:
        raise ConnectionResetError

    async with manager(die) as (address, _seen):
        with pytest.raises(Unavailable, match="closed the connection"):
            await join(address, TOKEN, CSR, now_ms())


async def test_a_malformed_token_is_rejected_before_connecting() -> None:
    with pytest.raises(TokenRefused, match="must start with SWMPY-1"):
        await join("192.0.2.1:4242", "hello", CSR, now_ms())
