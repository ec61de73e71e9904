"""Control API responses never contain secret data, token hashes or the CA key."""

import asyncio
import random
from typing import Any

import pytest

from swarmpy.errors import AlreadyExists, InUse, InvalidInput, NotFound
from swarmpy.manager.api.access.credentials import Tokens
from swarmpy.manager.api.cluster import Clusters
from swarmpy.manager.api.files import Configs, Secrets
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manager.api.watch import Watch
from swarmpy.manager.api.workloads.services import Services
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import (
    CreateConfigRequest,
    CreateSecretRequest,
    CreateServiceRequest,
    CreateTokenRequest,
    DeployStackRequest,
    GetClusterRequest,
    GetStackRequest,
    ListConfigsRequest,
    ListSecretsRequest,
    ListServicesRequest,
    ListTokensRequest,
    RemoveConfigRequest,
    RemoveSecretRequest,
    RevokeTokenRequest,
    WatchRequest,
)
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec, StackSpec
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER, FileReference
from swarmpy.security.tokens import hash_secret, parse
from tests.manager.one_manager import AUTHORITY, Sent, leader_context
from tests.manager.stopped_clock import settle
from tests.support import builders

CANARY = b"canary-4711"


async def with_secret(ctx: ManagerContext) -> None:
    spec = SecretSpec(name="key", data=CANARY)
    await Secrets(ctx).create_secret(CreateSecretRequest(spec=spec))


async def test_no_response_contains_secret_data() -> None:
    ctx = await leader_context()
    sent = Sent()
    watching = asyncio.create_task(Watch(ctx).watch(WatchRequest(), sent))
    responses: list[Any] = [
        await Secrets(ctx).create_secret(
            CreateSecretRequest(spec=SecretSpec(name="key", data=CANARY))
        )
    ]
    stack = StackSpec(name="shop", secrets=[SecretSpec(name="shop_key", data=CANARY)])
    stack.services.append(builders.service_spec("shop_web"))
    reference = FileReference(name="shop_key", target="/key")
    stack.services[0].task.containers[0].secrets.append(reference)
    responses.append(await Stacks(ctx).deploy_stack(DeployStackRequest(spec=stack)))
    responses.append(await Stacks(ctx).get_stack(GetStackRequest(stack="shop")))
    responses.append(await Secrets(ctx).list_secrets(ListSecretsRequest()))
    responses.append(await Services(ctx).list_services(ListServicesRequest()))
    await settle()
    watching.cancel()
    late = Sent()
    resync = asyncio.create_task(Watch(ctx).watch(WatchRequest(tables=["secrets"]), late))
    await settle()
    resync.cancel()
    responses.extend((*sent.messages, *late.messages))
    assert any(batch.changes for batch in late.messages), "the secrets were sent, without data"
    assert all(CANARY not in response.SerializeToString() for response in responses)
    assert [row.spec.data for row in ctx.store.view.secrets] == [CANARY, CANARY]


async def test_the_ca_key_is_not_returned() -> None:
    ctx = await leader_context()
    cluster = await Clusters(ctx).get_cluster(GetClusterRequest())
    assert cluster.ca_certificate_pem == AUTHORITY.ca_certificate_pem
    assert not cluster.ca_key_pem
    assert ctx.store.view.cluster.ca_key_pem, "it is still stored"


async def test_the_gossip_keys_are_not_returned() -> None:
    ctx = await leader_context()
    cluster = await Clusters(ctx).get_cluster(GetClusterRequest())
    assert not cluster.HasField("gossip_keys")
    assert ctx.store.view.cluster.gossip_keys.keys, "they are still stored"


async def test_a_tokens_secret_is_shown_once_and_stored_hashed() -> None:
    ctx = await leader_context()
    created = await Tokens(ctx).create_token(CreateTokenRequest(role=NODE_ROLE_WORKER))
    token = parse(created.secret)
    assert token.ca_digest == AUTHORITY.digest
    assert list(created.join_addresses) == ["m1:2377"]
    (stored,) = ctx.store.view.join_tokens
    assert stored.secret_hash == hash_secret(token.secret)
    assert token.secret not in stored.SerializeToString()
    (listed,) = (await Tokens(ctx).list_tokens(ListTokensRequest())).tokens
    assert not listed.secret_hash
    assert not created.token.secret_hash
    assert (listed.uses_left, listed.expires_at_ms) == (1, ctx.now_ms + 3_600_000)


async def test_a_revoked_token_is_deleted() -> None:
    ctx = await leader_context()
    created = await Tokens(ctx).create_token(CreateTokenRequest(role=NODE_ROLE_MANAGER, uses=5))
    await Tokens(ctx).revoke_token(RevokeTokenRequest(id=created.token.id))
    assert len(ctx.store.view.join_tokens) == 0
    with pytest.raises(NotFound):
        await Tokens(ctx).revoke_token(RevokeTokenRequest(id=created.token.id))


@pytest.mark.parametrize(
    "request_",
    [
        pytest.param(CreateTokenRequest(), id="no role"),
        pytest.param(CreateTokenRequest(role=NODE_ROLE_WORKER, ttl_s=-1), id="negative ttl"),
        pytest.param(CreateTokenRequest(role=NODE_ROLE_WORKER, ttl_s=1e12), id="ttl too long"),
        pytest.param(
            CreateTokenRequest(role=NODE_ROLE_WORKER, ttl_s=float("nan")), id="ttl is NaN"
        ),
        pytest.param(CreateTokenRequest(role=NODE_ROLE_WORKER, uses=10**6), id="too many uses"),
    ],
)
async def test_an_invalid_token_request_is_rejected(request_: CreateTokenRequest) -> None:
    with pytest.raises(InvalidInput):
        await Tokens(await leader_context()).create_token(request_)


async def test_two_tokens_never_share_a_secret() -> None:
    ctx = await leader_context()
    assert isinstance(ctx.rng, random.Random)
    request = CreateTokenRequest(role=NODE_ROLE_WORKER)
    created = [await Tokens(ctx).create_token(request) for _ in range(2)]
    assert parse(created[0].secret).secret != parse(created[1].secret).secret


async def test_configs_and_secrets_in_use_cannot_be_removed() -> None:
    ctx = await leader_context()
    await with_secret(ctx)
    config = ConfigSpec(name="conf", data=b"a")
    await Configs(ctx).create_config(CreateConfigRequest(spec=config))
    spec = builders.service_spec("web")
    spec.task.containers[0].secrets.append(FileReference(name="key", target="/key"))
    spec.task.containers[0].configs.append(FileReference(name="conf", target="/conf"))
    await Services(ctx).create_service(CreateServiceRequest(spec=spec))
    with pytest.raises(InUse, match="web"):
        await Secrets(ctx).remove_secret(RemoveSecretRequest(secret="key"))
    with pytest.raises(InUse, match="web"):
        await Configs(ctx).remove_config(RemoveConfigRequest(config="conf"))


async def test_names_are_unique_and_unused_objects_can_be_removed() -> None:
    ctx = await leader_context()
    await with_secret(ctx)
    with pytest.raises(AlreadyExists):
        await with_secret(ctx)
    await Secrets(ctx).remove_secret(RemoveSecretRequest(secret="key"))
    request = CreateConfigRequest(spec=ConfigSpec(name="conf", data=b"a"))
    await Configs(ctx).create_config(request)
    with pytest.raises(AlreadyExists):
        await Configs(ctx).create_config(request)
    (listed,) = (await Configs(ctx).list_configs(ListConfigsRequest())).configs
    assert listed.spec.data == b"a", "config data is not redacted"
    await Configs(ctx).remove_config(RemoveConfigRequest(config="conf"))
    assert len(ctx.store.view.configs) == len(ctx.store.view.secrets) == 0
