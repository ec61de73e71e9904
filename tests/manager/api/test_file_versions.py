"""Updating a config or secret creates a version, and workloads that follow it are updated."""

import pytest

from swarmpy.errors import AlreadyExists, InUse, InvalidInput, NotFound
from swarmpy.manager.api.files import Configs, Secrets
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manager.api.workloads.cron_jobs import CronJobs
from swarmpy.manager.api.workloads.services import Services
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.outdated_files import FileVersionReaper
from swarmpy.pb.control_pb2 import (
    BatchCreateConfigsRequest,
    BatchCreateSecretsRequest,
    CreateConfigRequest,
    CreateCronJobRequest,
    CreateSecretRequest,
    CreateServiceRequest,
    DeployStackRequest,
    GetConfigRequest,
    GetSecretRequest,
    RemoveConfigRequest,
    UpdateConfigRequest,
    UpdateSecretRequest,
    UpdateServiceRequest,
)
from swarmpy.pb.objects_pb2 import Config, Service, Task
from swarmpy.pb.specs_pb2 import ConfigSpec, CronJobSpec, SecretSpec, StackSpec
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, TASK_STATE_RUNNING, FileReference
from tests.client.specs import nightly
from tests.manager.one_manager import leader_context, put
from tests.support import builders


async def create(
    ctx: ManagerContext, name: str = "motd", data: bytes = b"1", **keys: bytes
) -> Config:
    spec = ConfigSpec(name=name, data=b"" if keys else data, entries=keys)
    return await Configs(ctx).create_config(CreateConfigRequest(spec=spec))


async def update(
    ctx: ManagerContext, name: str = "motd", data: bytes = b"2", **keys: bytes
) -> Config:
    spec = ConfigSpec(name=name, data=b"" if keys else data, entries=keys)
    return await Configs(ctx).update_config(UpdateConfigRequest(spec=spec))


async def create_service(
    ctx: ManagerContext, service: str = "web", /, **reference: object
) -> Service:
    spec = builders.service_spec(service)
    fields = {"name": "motd", "target": "/etc/motd", **reference}
    spec.task.containers[0].configs.append(FileReference(**fields))  # type: ignore[arg-type]
    return await Services(ctx).create_service(CreateServiceRequest(spec=spec))


def referenced_version(ctx: ManagerContext, name: str = "web") -> str:
    """Return the stored name of the version that a service references."""
    (row,) = ctx.store.view.services.by("name", name)
    config = ctx.store.view.configs.find(row.spec.task.containers[0].configs[0].id)
    return "" if config is None else config.spec.name


def stored(ctx: ManagerContext) -> list[str]:
    return [row.spec.name for row in ctx.store.view.configs]


async def test_an_update_creates_a_version_only_if_the_content_changes() -> None:
    ctx = await leader_context()
    await create(ctx)
    assert (await update(ctx)).spec.name == "motd.2"
    assert (await update(ctx)).spec.name == "motd.2"
    assert stored(ctx) == ["motd", "motd.2"]
    newest = await Configs(ctx).get_config(GetConfigRequest(config="motd"))
    assert newest.spec.data == b"2"


async def test_a_following_service_is_updated_and_records_the_reason() -> None:
    ctx = await leader_context()
    await create(ctx)
    before = await create_service(ctx)
    await update(ctx)
    after = ctx.store.view.services.get(before.id)
    assert referenced_version(ctx) == "motd.2"
    assert after.spec_version == before.spec_version + 1
    assert after.previous_spec == before.spec, "so that a rollback finds the old version"
    newest = max(ctx.store.view.revisions.by("service_id", before.id), key=lambda row: row.number)
    assert newest.reason == "config motd is at version 2"


@pytest.mark.parametrize(
    "reference",
    [{"version": 1}, {"on_change": FILE_CHANGE_LIVE}],
    ids=["pinned", "live"],
)
async def test_a_service_that_is_pinned_or_changes_in_place_does_not_roll(
    reference: dict[str, object],
) -> None:
    ctx = await leader_context()
    await create(ctx)
    before = await create_service(ctx, "web", **reference)
    await update(ctx)
    assert ctx.store.view.services.get(before.id) == before


async def test_a_job_keeps_its_version_and_a_cron_job_gets_the_new_one() -> None:
    ctx = await leader_context()
    await create(ctx)
    reference = FileReference(name="motd", target="/etc/motd")
    job = builders.service_spec("once")
    job.replicated_job.completions = 1
    job.task.containers[0].configs.append(reference)
    await Services(ctx).create_service(CreateServiceRequest(spec=job))
    cron = CronJobSpec()
    cron.CopyFrom(nightly())
    cron.job.task.containers[0].configs.append(reference)
    cron_job = await CronJobs(ctx).create_cron_job(CreateCronJobRequest(spec=cron))
    created = await update(ctx)
    assert referenced_version(ctx, "once") == "motd"
    stored_cron = ctx.store.view.cron_jobs.get(cron_job.id)
    assert stored_cron.spec.job.task.containers[0].configs[0].id == created.id


@pytest.mark.parametrize("on_change", [0, FILE_CHANGE_LIVE], ids=["roll", "live"])
async def test_a_version_that_lacks_a_referenced_key_is_rejected(on_change: int) -> None:
    ctx = await leader_context()
    await create(ctx, a=b"1")
    await create_service(ctx, key="a", target="/etc/app/a", on_change=on_change)
    with pytest.raises(InvalidInput, match=r"web: .*configs\[0\].key: .* has no key 'a'; .* b"):
        await update(ctx, b=b"1")
    assert stored(ctx) == ["motd"]


async def test_the_error_for_an_unknown_key_lists_the_available_keys() -> None:
    ctx = await leader_context()
    await create(ctx, a=b"1", b=b"2")
    with pytest.raises(InvalidInput, match="config 'motd' has no key 'c'; available keys: a, b"):
        await create_service(ctx, key="c")


async def test_a_name_is_taken_while_any_version_exists() -> None:
    ctx = await leader_context()
    await create(ctx)
    await update(ctx)
    await FileVersionReaper(ctx).run_once()
    assert stored(ctx) == ["motd.2"]
    with pytest.raises(AlreadyExists, match="a config named 'motd' already exists"):
        await create(ctx)
    assert (await update(ctx, data=b"3")).spec.name == "motd.3"
    await create_service(ctx)
    assert referenced_version(ctx) == "motd.3"


async def test_only_unreferenced_versions_are_deleted() -> None:
    ctx = await leader_context()
    await create(ctx)
    service = await create_service(ctx)
    pinned = await create_service(ctx, "old", version=1)
    for data in (b"2", b"3"):
        await update(ctx, data=data)
    await FileVersionReaper(ctx).run_once()
    assert stored(ctx) == ["motd", "motd.2", "motd.3"], "the revisions of web need them"
    async with ctx.store.update() as tx:
        for row in ctx.store.view.revisions.by("service_id", service.id):
            tx.revisions.delete(row.id)
        with tx.services.edit(service.id) as edited:
            edited.ClearField("previous_spec")
    running = Task(id="t", service_id=service.id, node_id="n1")
    running.spec.CopyFrom(pinned.spec.task)
    running.spec.containers[0].configs[0].id = ctx.store.view.configs.by("name", "motd.2")[0].id
    running.status.state = running.desired_state = TASK_STATE_RUNNING
    await put(ctx.store, tasks=[running])
    await FileVersionReaper(ctx).run_once()
    assert stored(ctx) == ["motd", "motd.2", "motd.3"], "a task runs with it"
    async with ctx.store.update() as tx:
        tx.tasks.delete("t")
    await FileVersionReaper(ctx).run_once()
    assert stored(ctx) == ["motd", "motd.3"], "one is pinned, one is the newest"


async def test_removal_deletes_all_versions_unless_one_is_in_use() -> None:
    ctx = await leader_context()
    await create(ctx)
    await create_service(ctx, on_change=FILE_CHANGE_LIVE)
    await update(ctx)
    with pytest.raises(InUse, match="config 'motd' is used by web"):
        await Configs(ctx).remove_config(RemoveConfigRequest(config="motd"))
    spec = builders.service_spec("web")
    await Services(ctx).update_service(UpdateServiceRequest(service="web", spec=spec))
    await Configs(ctx).remove_config(RemoveConfigRequest(config="motd"))
    assert stored(ctx) == []


async def test_a_stacks_config_is_changed_by_its_manifest_and_others_follow_it() -> None:
    ctx = await leader_context()
    stack = StackSpec(name="shop", configs=[ConfigSpec(name="shop_page", data=b"1")])
    stack.services.append(builders.service_spec("shop_web"))
    await Stacks(ctx).deploy_stack(DeployStackRequest(spec=stack))
    with pytest.raises(InUse, match="whose manifest defines its content"):
        await update(ctx, "shop_page")
    spec = builders.service_spec("other")
    spec.task.containers[0].configs.append(FileReference(name="shop_page", target="/p"))
    await Services(ctx).create_service(CreateServiceRequest(spec=spec))
    assert referenced_version(ctx, "other") == "shop_page.1"
    stack.configs[0].data = b"2"
    await Stacks(ctx).deploy_stack(DeployStackRequest(spec=stack))
    assert referenced_version(ctx, "other") == "shop_page.2"


async def test_a_deployment_that_changes_a_config_and_an_image_is_one_update() -> None:
    ctx = await leader_context()
    stack = StackSpec(name="shop", configs=[ConfigSpec(name="shop_page", data=b"1")])
    web = builders.service_spec("shop_web")
    web.task.containers[0].configs.append(FileReference(name="shop_page", target="/p"))
    stack.services.append(web)
    await Stacks(ctx).deploy_stack(DeployStackRequest(spec=stack))
    stack.configs[0].data = b"2"
    stack.services[0].task.containers[0].image = "another:2"
    await Stacks(ctx).deploy_stack(DeployStackRequest(spec=stack))
    (row,) = ctx.store.view.services.by("name", "shop_web")
    assert row.spec.task.containers[0].image == "another:2"
    assert referenced_version(ctx, "shop_web") == "shop_page.2"
    assert row.spec_version == 2, "it is one update"


async def test_a_missing_config_cannot_be_updated() -> None:
    ctx = await leader_context()
    with pytest.raises(NotFound, match="no config is named 'motd'"):
        await update(ctx)


async def test_secret_responses_contain_sizes_but_no_data() -> None:
    ctx = await leader_context()
    secrets = Secrets(ctx)
    spec = SecretSpec(name="key", entries={"user": b"canary", "password": b"canary-2"})
    responses = [await secrets.create_secret(CreateSecretRequest(spec=spec))]
    spec.entries["user"] = b"canary-3"
    responses.append(await secrets.update_secret(UpdateSecretRequest(spec=spec)))
    responses.append(await secrets.get_secret(GetSecretRequest(secret="key")))
    assert dict(responses[-1].sizes) == {"user": 8, "password": 8}
    assert all(b"canary" not in response.SerializeToString() for response in responses)


async def create_all(ctx: ManagerContext, *names: str) -> list[str]:
    request = BatchCreateConfigsRequest(specs=[ConfigSpec(name=name) for name in names])
    return (await Configs(ctx).batch_create_configs(request)).ids[:]


async def test_a_batch_is_created_in_one_commit() -> None:
    ctx = await leader_context()
    specs = [SecretSpec(name=name, data=b"hush") for name in "cab"]
    created = await Secrets(ctx).batch_create_secrets(BatchCreateSecretsRequest(specs=specs))
    rows = [ctx.store.view.secrets.get(row_id) for row_id in created.ids]
    assert [row.spec for row in rows] == specs
    assert {row.version for row in rows} == {ctx.store.index}


@pytest.mark.parametrize(
    ("others", "error", "message"),
    [
        (["motd"], AlreadyExists, "named 'motd' already exists"),
        (["motd.2"], AlreadyExists, "named 'motd.2' already exists"),
        (["new"], InvalidInput, "has a duplicate 'new'"),
        (["no name"], InvalidInput, r"specs\[1\].name"),
        (
            [f"n{number}" for number in range(1000)],
            InvalidInput,
            "has 1001 entries, expected at most 1000",
        ),
    ],
)
async def test_a_batch_with_one_invalid_spec_creates_nothing(
    others: list[str], error: type[Exception], message: str
) -> None:
    ctx = await leader_context()
    await create(ctx)
    await update(ctx)
    with pytest.raises(error, match=message):
        await create_all(ctx, "new", *others)
    assert stored(ctx) == ["motd", "motd.2"]
