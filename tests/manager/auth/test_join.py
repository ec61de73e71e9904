"""A new node gets a certificate for a valid token, and a clear error otherwise."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

import grpc
import pytest

from swarmpy.errors import InvalidInput, PermissionDenied, TokenRefused, Unavailable, WrongState
from swarmpy.interfaces import RpcServer
from swarmpy.manager.api.access.credentials import Tokens
from swarmpy.manager.auth.join import MAX_FAILURES, Enrollment, JoinServer
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.membership import Membership
from swarmpy.manager.settings import ManagerSettings
from swarmpy.pb.control_pb2 import CreateTokenRequest
from swarmpy.pb.dispatcher_pb2 import JoinQuorumRequest, RenewCertificateRequest
from swarmpy.pb.join_pb2 import JoinOffer, JoinRequest, JoinResponse
from swarmpy.pb.objects_pb2 import ManagerStatus
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER, NODE_STATE_UNKNOWN, NodeRole
from swarmpy.rpc.frames import read_frame, write_frame
from swarmpy.security.certificates import new_key_and_csr, read_certificate, subject_of
from swarmpy.security.tokens import Token, parse
from tests.manager.fake_agent import Swarm
from tests.manager.one_manager import (
    AUTHORITY,
    leader_context,
    manager_peer,
    put,
    this_version,
    worker,
)
from tests.manager.stopped_clock import StoppedClock
from tests.support import builders

_, CSR_PEM = new_key_and_csr()


class NoTransport:
    """A transport for managers that must not call other nodes."""

    identity_version = 0

    def channel(self, address: str) -> grpc.aio.Channel:
        raise AssertionError(f"unexpected call to {address}")

    async def serve(self, address: str, register: Callable[[grpc.aio.Server], None]) -> RpcServer:
        raise AssertionError(f"nothing should be served on {address}")


@dataclass
class JoinFixture:
    """A leader and a join token, with helpers to use it."""

    ctx: ManagerContext
    clock: StoppedClock
    token: Token

    def request(self, **changes: object) -> JoinRequest:
        request = JoinRequest(
            token_id=self.token.token_id,
            secret=self.token.secret,
            csr_pem=CSR_PEM,
            now_ms=self.ctx.now_ms,
            **this_version(),
        )
        request.MergeFrom(JoinRequest(**changes))  # type: ignore[arg-type]
        return request

    async def join(self, **changes: object) -> JoinResponse:
        return await Enrollment(self.ctx).admit(self.request(**changes))

    def uses_left(self) -> int:
        return self.ctx.store.view.join_tokens.get(self.token.token_id).uses_left


async def new_join_fixture(
    role: NodeRole.ValueType = NODE_ROLE_WORKER, uses: int = 1
) -> JoinFixture:
    clock = StoppedClock()
    ctx = await leader_context(clock)
    created = await Tokens(ctx).create_token(CreateTokenRequest(role=role, uses=uses))
    return JoinFixture(ctx, clock, parse(created.secret))


async def test_a_valid_token_creates_a_node_and_returns_a_certificate() -> None:
    fixture = await new_join_fixture()
    response = await fixture.join()
    subject = subject_of(read_certificate(response.certificate_pem))
    assert (subject.node_id, subject.cluster_id) == (response.node_id, "c1")
    assert subject.role == response.role == NODE_ROLE_WORKER
    assert list(response.api_addresses) == ["m1:2378"]
    assert not response.members, "only managers need to know the quorum"
    node = fixture.ctx.store.view.nodes.get(response.node_id)
    assert (node.status.state, node.spec.role) == (NODE_STATE_UNKNOWN, NODE_ROLE_WORKER)
    assert fixture.uses_left() == 0


async def test_a_manager_token_returns_a_manager_certificate_and_the_quorum_members() -> None:
    fixture = await new_join_fixture(NODE_ROLE_MANAGER)
    response = await fixture.join()
    assert subject_of(read_certificate(response.certificate_pem)).role == NODE_ROLE_MANAGER
    assert [(m.node_id, m.raft_address) for m in response.members] == [("m1", "m1:2377")]


@pytest.mark.parametrize("role", [NODE_ROLE_WORKER, NODE_ROLE_MANAGER])
async def test_a_node_of_release_0_2_is_refused_and_the_token_stays_valid(role) -> None:
    fixture = await new_join_fixture(role)
    request = fixture.request()
    request.ClearField("capabilities")
    with pytest.raises(WrongState, match=r"before 0\.7.*upgrade it") as refused:
        await Enrollment(fixture.ctx).admit(request)
    assert "install.sh" in refused.value.remedy
    assert (len(fixture.ctx.store.view.nodes), fixture.uses_left()) == (1, 1)


async def test_a_token_is_limited_to_its_number_of_uses() -> None:
    fixture = await new_join_fixture(uses=2)
    first, second = await fixture.join(), await fixture.join()
    assert first.node_id != second.node_id
    with pytest.raises(TokenRefused, match="used up"):
        await fixture.join()


async def test_concurrent_joins_cannot_share_the_last_use() -> None:
    fixture = await new_join_fixture()
    results = await asyncio.gather(*(fixture.join() for _ in range(5)), return_exceptions=True)
    assert sum(isinstance(result, JoinResponse) for result in results) == 1
    assert len(fixture.ctx.store.view.nodes) == 2


async def test_an_expired_token_is_refused() -> None:
    fixture = await new_join_fixture()
    await fixture.clock.advance(3601)
    with pytest.raises(TokenRefused, match="expired") as refused:
        await fixture.join()
    assert "swarmpy token create" in refused.value.remedy
    assert fixture.uses_left() == 1


@pytest.mark.parametrize(
    "changes", [{"secret": bytes(16)}, {"token_id": "unknown"}], ids=["wrong secret", "unknown id"]
)
async def test_a_wrong_secret_and_an_unknown_token_give_the_same_error(
    changes: dict[str, object],
) -> None:
    fixture = await new_join_fixture()
    with pytest.raises(TokenRefused, match="unknown or was revoked"):
        await fixture.join(**changes)
    assert fixture.uses_left() == 1


@pytest.mark.parametrize(("skew_s", "refused"), [(59, False), (61, True), (-61, True)])
async def test_a_node_with_too_much_clock_skew_is_rejected(skew_s: int, refused: bool) -> None:
    fixture = await new_join_fixture()
    now_ms = fixture.ctx.now_ms + skew_s * 1000
    if not refused:
        await fixture.join(now_ms=now_ms)
        return
    with pytest.raises(WrongState, match="clock") as error:
        await fixture.join(now_ms=now_ms)
    assert "NTP" in error.value.remedy
    assert fixture.uses_left() == 1


async def test_an_invalid_csr_does_not_consume_the_token() -> None:
    fixture = await new_join_fixture()
    with pytest.raises(InvalidInput):
        await fixture.join(csr_pem=b"not a request")
    assert fixture.uses_left() == 1


# --- on the cluster port


async def join_over_sockets(
    ctx: ManagerContext, *requests: JoinRequest
) -> tuple[JoinOffer, list[JoinResponse]]:
    """Join over real sockets, one connection per request. Return the offer and the responses."""
    server = JoinServer(ctx, NoTransport())

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            await server.handle(reader, writer, None)
        finally:
            writer.close()
            await writer.wait_closed()

    listener = await asyncio.start_server(handle, "127.0.0.1", 0)
    port = listener.sockets[0].getsockname()[1]
    offer, responses = JoinOffer(), []
    async with listener:
        for request in requests:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            offer = await read_frame(reader, JoinOffer)
            await write_frame(writer, request)
            responses.append(await read_frame(reader, JoinResponse))
            writer.close()
            await writer.wait_closed()
    return offer, responses


async def test_the_server_sends_its_ca_before_it_receives_a_secret() -> None:
    fixture = await new_join_fixture()
    offer, (response,) = await join_over_sockets(fixture.ctx, fixture.request())
    assert offer.ca_certificate_pem == AUTHORITY.ca_certificate_pem
    assert not response.error
    assert response.node_id in fixture.ctx.store.view.nodes


async def test_a_rejection_includes_the_error_class_and_a_remedy() -> None:
    fixture = await new_join_fixture()
    _, (response,) = await join_over_sockets(fixture.ctx, fixture.request(secret=bytes(16)))
    assert response.error_class == "TokenRefused"
    assert response.remedy


async def test_a_host_with_repeated_failures_is_rate_limited() -> None:
    fixture = await new_join_fixture()
    bad = fixture.request(secret=bytes(16))
    _, responses = await join_over_sockets(fixture.ctx, *[bad] * MAX_FAILURES, fixture.request())
    assert responses[-1].error_class == "PermissionDenied"
    assert fixture.uses_left() == 1


async def test_an_idle_connection_times_out() -> None:
    ctx = await leader_context(settings=ManagerSettings(join_timeout_s=0.05))
    reader = asyncio.StreamReader()
    listener = await asyncio.start_server(lambda r, w: w.close(), "127.0.0.1", 0)
    async with listener:
        port = listener.sockets[0].getsockname()[1]
        _, writer = await asyncio.open_connection("127.0.0.1", port)
        with pytest.raises(Unavailable):
            await JoinServer(ctx, NoTransport()).handle(reader, writer, None)
        writer.close()
        await writer.wait_closed()


# --- after joining


async def test_a_renewed_certificate_has_the_desired_role(swarm: Swarm) -> None:
    membership = Membership(swarm.ctx, lambda: swarm.leader_state)
    request = RenewCertificateRequest(csr_pem=CSR_PEM)
    renewed = await membership.renew_certificate(worker("w1"), request)
    assert subject_of(read_certificate(renewed.certificate_pem)).role == NODE_ROLE_WORKER
    async with swarm.ctx.store.update() as tx:
        with tx.nodes.edit("w1") as node:
            node.spec.role = NODE_ROLE_MANAGER
    renewed = await membership.renew_certificate(worker("w1"), request)
    assert subject_of(read_certificate(renewed.certificate_pem)).role == NODE_ROLE_MANAGER


async def test_a_removed_node_gets_no_certificate(swarm: Swarm) -> None:
    membership = Membership(swarm.ctx, lambda: swarm.leader_state)
    with pytest.raises(PermissionDenied):
        await membership.renew_certificate(
            worker("stranger"), RenewCertificateRequest(csr_pem=CSR_PEM)
        )


async def test_a_new_manager_becomes_a_voter(swarm: Swarm) -> None:
    await put(swarm.ctx.store, nodes=[builders.node("m2", role=NODE_ROLE_MANAGER)])
    membership = Membership(swarm.ctx, lambda: swarm.leader_state)
    status = ManagerStatus(raft_address="m2:2377", api_address="m2:2378")
    for _ in range(2):
        await membership.join_quorum(manager_peer("m2"), JoinQuorumRequest(manager=status))
    assert swarm.ctx.consensus.members()["m2"] == "m2:2377"
    assert swarm.ctx.store.view.nodes.get("m2").manager == status
    assert swarm.ctx.api_addresses() == ["m1:2378", "m2:2378"]


async def test_a_worker_cannot_join_the_quorum_or_forward_joins(swarm: Swarm) -> None:
    membership = Membership(swarm.ctx, lambda: swarm.leader_state)
    status = ManagerStatus(raft_address="w1:2377", api_address="w1:2378")
    with pytest.raises(PermissionDenied):
        await membership.join_quorum(worker("w1"), JoinQuorumRequest(manager=status))
    with pytest.raises(PermissionDenied):
        await membership.join(worker("w1"), JoinRequest())
    with pytest.raises(PermissionDenied, match="not a manager"):
        await membership.join_quorum(manager_peer("w1"), JoinQuorumRequest(manager=status))
