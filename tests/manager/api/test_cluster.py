"""Cluster settings, autolock, the unlock key and backups."""

import pytest

from swarmpy.errors import InvalidInput, WrongState
from swarmpy.manager.api.cluster import Clusters
from swarmpy.pb.control_pb2 import (
    GetBackupRequest,
    GetClusterRequest,
    GetUnlockKeyRequest,
    RotateUnlockKeyRequest,
    UpdateClusterRequest,
)
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.pb.types_pb2 import PLACEMENT_STRATEGY_BINPACK
from swarmpy.security.operator_keys import UNLOCK_KEY
from tests.manager.one_manager import Sent, leader_context, new_store, put
from tests.support import builders


async def test_autolock_creates_a_key_and_disabling_it_deletes_the_key() -> None:
    ctx = await leader_context()
    clusters = Clusters(ctx)
    assert (await clusters.get_unlock_key(GetUnlockKeyRequest())).key == ""
    await clusters.update_cluster(UpdateClusterRequest())
    assert not ctx.store.view.cluster.spec.autolock, "unset fields are not changed"
    changed = await clusters.update_cluster(UpdateClusterRequest(autolock=True))
    assert changed.spec.autolock
    key = (await clusters.get_unlock_key(GetUnlockKeyRequest())).key
    assert UNLOCK_KEY.parse(key) == ctx.store.view.cluster.unlock_key
    await clusters.update_cluster(UpdateClusterRequest(autolock=True))
    assert (await clusters.get_unlock_key(GetUnlockKeyRequest())).key == key, "it is kept"
    await clusters.update_cluster(UpdateClusterRequest(autolock=False))
    assert (await clusters.get_unlock_key(GetUnlockKeyRequest())).key == ""
    assert ctx.store.view.cluster.unlock_key == b""


async def test_the_strategy_changes_only_when_set_and_valid() -> None:
    clusters = Clusters(await leader_context())
    request = UpdateClusterRequest(settings=ClusterSpec(strategy=PLACEMENT_STRATEGY_BINPACK))
    assert (await clusters.update_cluster(request)).spec.strategy == PLACEMENT_STRATEGY_BINPACK
    kept = await clusters.update_cluster(UpdateClusterRequest())
    assert kept.spec.strategy == PLACEMENT_STRATEGY_BINPACK
    with pytest.raises(InvalidInput, match="strategy: is 9, expected spread or binpack"):
        await clusters.update_cluster(UpdateClusterRequest(settings=ClusterSpec(strategy=9)))  # type: ignore[arg-type]


async def test_rotation_replaces_the_key_and_requires_autolock() -> None:
    ctx = await leader_context()
    clusters = Clusters(ctx)
    with pytest.raises(WrongState, match="autolock is off"):
        await clusters.rotate_unlock_key(RotateUnlockKeyRequest())
    await clusters.update_cluster(UpdateClusterRequest(autolock=True))
    old = (await clusters.get_unlock_key(GetUnlockKeyRequest())).key
    new = (await clusters.rotate_unlock_key(RotateUnlockKeyRequest())).key
    assert new != old
    assert (await clusters.get_unlock_key(GetUnlockKeyRequest())).key == new


async def test_a_supplied_key_is_used_and_an_invalid_one_is_rejected() -> None:
    ctx = await leader_context()
    clusters = Clusters(ctx)
    first_key, second_key = (UNLOCK_KEY.format(letter * 32) for letter in (b"1", b"2"))
    await clusters.update_cluster(UpdateClusterRequest(autolock=True, unlock_key=first_key))
    assert ctx.store.view.cluster.unlock_key == b"1" * 32
    with pytest.raises(InvalidInput, match="invalid unlock key"):
        await clusters.rotate_unlock_key(RotateUnlockKeyRequest(key="hunter2"))
    assert ctx.store.view.cluster.unlock_key == b"1" * 32
    await clusters.rotate_unlock_key(RotateUnlockKeyRequest(key=second_key))
    assert ctx.store.view.cluster.unlock_key == b"2" * 32


async def test_cluster_responses_omit_the_unlock_key() -> None:
    ctx = await leader_context()
    clusters = Clusters(ctx)
    responses = [
        await clusters.update_cluster(UpdateClusterRequest(autolock=True)),
        await clusters.get_cluster(GetClusterRequest()),
    ]
    key = ctx.store.view.cluster.unlock_key
    assert key
    assert not any(key in response.SerializeToString() for response in responses)


async def test_a_backup_streams_the_whole_state_in_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarmpy.manager.api.cluster.CHUNK_BYTES", 100)
    ctx = await leader_context()
    await put(ctx.store, nodes=[builders.node("w1"), builders.node("w2")])
    sent = Sent()
    await Clusters(ctx).get_backup(GetBackupRequest(), sent)
    assert len(sent.messages) > 3
    content = BackupContent.FromString(b"".join(chunk.data for chunk in sent.messages))
    copy = new_store(ctx.clock)
    copy.restore([content.state])
    assert list(copy.as_bytes()) == list(ctx.store.as_bytes())
    assert content.index == ctx.store.index


async def test_the_gossip_profile_can_be_set_and_is_validated() -> None:
    ctx = await leader_context()
    clusters = Clusters(ctx)
    assert ctx.store.view.cluster.spec.gossip_profile == "default"
    await clusters.update_cluster(UpdateClusterRequest(settings=ClusterSpec(gossip_profile="wan")))
    with pytest.raises(InvalidInput, match="expected one of default, lan, wan"):
        await clusters.update_cluster(
            UpdateClusterRequest(settings=ClusterSpec(gossip_profile="fast"))
        )
    await clusters.update_cluster(UpdateClusterRequest())
    assert ctx.store.view.cluster.spec.gossip_profile == "wan"
