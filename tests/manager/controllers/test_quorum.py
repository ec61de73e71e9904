"""Raft membership follows the desired roles, and a demotion never loses quorum."""

import pytest

from swarmpy.errors import WrongState
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.quorum import QuorumReconciler, keeps_quorum
from swarmpy.pb.control_pb2 import RemoveNodeRequest, UpdateNodeRequest
from swarmpy.pb.types_pb2 import (
    NODE_ROLE_MANAGER,
    NODE_ROLE_WORKER,
    NODE_STATE_DOWN,
    NODE_STATE_READY,
)
from tests.manager.fake_quorum import FakeQuorum
from tests.manager.one_manager import leader_context, new_store, nodes_api, put
from tests.support import builders


async def with_managers(count: int) -> tuple[ManagerContext, FakeQuorum]:
    quorum = FakeQuorum()
    ctx = await leader_context(quorum=quorum)
    for number in range(2, count + 1):
        node = builders.node(f"m{number}", role=NODE_ROLE_MANAGER)
        node.manager.raft_address = f"m{number}:2377"
        node.manager.api_address = f"m{number}:2378"
        await put(ctx.store, nodes=[node])
        quorum.member(node.id, new_store(ctx.clock))
    return ctx, quorum


async def demote(ctx: ManagerContext, node_id: str) -> None:
    request = UpdateNodeRequest(node=node_id, role=NODE_ROLE_WORKER)
    await nodes_api(ctx).update_node(request)


@pytest.mark.parametrize(
    ("members", "reachable", "removed", "expected"),
    [
        pytest.param("abc", "abc", "c", True, id="three to two"),
        pytest.param("abc", "ab", "c", True, id="remove the unreachable member"),
        pytest.param("abc", "ab", "b", False, id="remove a reachable member, leaving one of two"),
        pytest.param("ab", "ab", "b", True, id="two to one"),
        pytest.param("a", "a", "a", False, id="the last one"),
        pytest.param("abcde", "abc", "d", True, id="three of four"),
        pytest.param("abcde", "abc", "c", False, id="two of four"),
    ],
)
def test_quorum_is_kept_while_a_majority_of_the_rest_is_reachable(
    members: str, reachable: str, removed: str, expected: bool
) -> None:
    assert keeps_quorum(members, reachable, removed) == expected


async def test_a_demoted_manager_leaves_the_quorum_first() -> None:
    ctx, quorum = await with_managers(3)
    await demote(ctx, "m3")
    assert "m3" in quorum.addresses
    await QuorumReconciler(ctx).run_once()
    assert "m3" not in quorum.addresses
    node = ctx.store.view.nodes.get("m3")
    assert not node.HasField("manager")
    assert node.role == NODE_ROLE_WORKER, "also if it is down, and gets no new certificate"


async def test_of_two_demoted_managers_the_unreachable_one_is_removed_first() -> None:
    ctx, quorum = await with_managers(3)
    quorum.unreachable = {"m3"}
    await demote(ctx, "m3")
    await demote(ctx, "m2")
    for _ in range(2):
        await QuorumReconciler(ctx).run_once()
    assert set(quorum.addresses) == {"m1"}


async def test_a_demoted_leader_transfers_leadership_before_it_is_removed() -> None:
    ctx, quorum = await with_managers(3)
    await demote(ctx, "m1")
    await QuorumReconciler(ctx).run_once()
    assert quorum.leader_id == "m2"
    assert "m1" in quorum.addresses


async def test_the_last_manager_cannot_be_demoted() -> None:
    ctx, _ = await with_managers(1)
    with pytest.raises(WrongState, match="last manager") as refused:
        await demote(ctx, "m1")
    assert "promote" in refused.value.remedy


async def test_a_demotion_that_would_lose_the_quorum_is_refused() -> None:
    ctx, quorum = await with_managers(3)
    quorum.unreachable = {"m3"}
    with pytest.raises(WrongState, match="1 of 2 managers are reachable"):
        await demote(ctx, "m2")
    await demote(ctx, "m3")


async def test_pending_demotions_are_counted() -> None:
    ctx, quorum = await with_managers(3)
    await demote(ctx, "m2")
    await demote(ctx, "m3")
    with pytest.raises(WrongState):
        await demote(ctx, "m1")
    for _ in range(2):
        await QuorumReconciler(ctx).run_once()
    assert set(quorum.addresses) == {"m1"}


async def test_a_member_is_not_removed_if_the_rest_would_have_no_quorum() -> None:
    ctx, quorum = await with_managers(3)
    await demote(ctx, "m2")
    quorum.unreachable = {"m3"}
    await QuorumReconciler(ctx).run_once()
    assert "m2" in quorum.addresses
    quorum.unreachable = set()
    await QuorumReconciler(ctx).run_once()
    assert "m2" not in quorum.addresses


async def test_a_manager_is_demoted_before_it_is_removed() -> None:
    ctx, _ = await with_managers(3)
    request = RemoveNodeRequest(node="m3", force=True)
    with pytest.raises(WrongState, match="manager") as refused:
        await nodes_api(ctx).remove_node(request)
    assert "demote" in refused.value.remedy
    await demote(ctx, "m3")
    await QuorumReconciler(ctx).run_once()
    await nodes_api(ctx).remove_node(request)
    assert "m3" not in ctx.store.view.nodes


@pytest.mark.parametrize(
    ("state", "force", "is_removed"),
    [
        (NODE_STATE_DOWN, False, True),
        (NODE_STATE_READY, False, False),
        (NODE_STATE_READY, True, True),
    ],
    ids=["down", "up", "up, by force"],
)
async def test_a_node_is_removed_when_it_is_down_or_by_force(
    state: int, force: bool, is_removed: bool
) -> None:
    ctx, _ = await with_managers(1)
    await put(ctx.store, nodes=[builders.node("w1", state=state)])  # type: ignore[arg-type]
    request = RemoveNodeRequest(node="w1", force=force)
    if is_removed:
        await nodes_api(ctx).remove_node(request)
        assert "w1" not in ctx.store.view.nodes
        assert ctx.store.view.events.by("object_id", "w1")[-1].reason == "NodeRemoved"
        assert list(ctx.store.view.cluster.removed_node_ids) == ["w1"]
    else:
        with pytest.raises(WrongState, match="not down"):
            await nodes_api(ctx).remove_node(request)
