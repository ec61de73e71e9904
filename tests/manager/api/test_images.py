"""Which tags are looked up, and which digests an update keeps."""

import asyncio
from dataclasses import replace

import pytest

from swarmpy.core.container.images import digests_for
from swarmpy.core.orchestrator.task_factory import new_task, successor
from swarmpy.core.release.history import rollback_target
from swarmpy.errors import ImageMissing, InvalidInput
from swarmpy.interfaces.registry import RegistryImage
from swarmpy.manager.api.images import RESOLVE_TIMEOUT_S, Images
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manager.api.workloads.rollouts import Rollouts
from swarmpy.manager.api.workloads.services import Services
from swarmpy.manager.auth.rbac import required_permissions
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.objects_pb2 import RegistryCredential, Secret, Service
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME, PULL_POLICY_ALWAYS, PULL_POLICY_IF_NOT_PRESENT
from tests.manager.one_manager import leader_context, put
from tests.manager.queries.test_image_pins import D1, D2, report, spec
from tests.support.fakes.virtual_loop import run

ARM_ONLY = ("linux/arm64", "unknown/unknown")


class FakeResolver:
    def __init__(self):
        self.logins = {}
        """Image -> the user name of each lookup."""

    async def is_local_only(self, image, credential):
        return image.startswith("local")

    async def look_up(self, image, credential):
        self.logins[image] = credential.username if credential else ""
        if image.startswith("silent"):
            await asyncio.Event().wait()
        if image.startswith("missing"):
            raise ImageMissing("manifest unknown")
        return RegistryImage(D1, ARM_ONLY) if image == "arm" else RegistryImage(D2)


async def resolve(ctx, *images):
    return await Images(ctx).resolve_images(api.ResolveImagesRequest(images=images))


async def created(ctx, wanted):
    return await Services(ctx).create_service(api.CreateServiceRequest(spec=wanted))


async def updated(ctx, wanted, **digests):
    request = api.UpdateServiceRequest(service="web", spec=wanted, image_digests=digests)
    return await Services(ctx).update_service(request)


def test_each_image_gets_a_digest_or_an_error_within_the_time_limit():
    async def main(_rng):
        ctx = replace(await leader_context(), images=FakeResolver())
        login = RegistryCredential(id="r", registry="r.test", username="me")
        await put(ctx.store, registry_credentials=[login])
        started = asyncio.get_running_loop().time()
        response = await resolve(ctx, "r.test/a:1", "missing", "silent", "local:1", f"a@{D1}")
        assert asyncio.get_running_loop().time() - started == pytest.approx(RESOLVE_TIMEOUT_S)
        assert dict(response.digests) == {"r.test/a:1": D2}
        assert dict(response.errors) == {
            "missing": "manifest unknown",
            "silent": "no response within 10 s",
        }
        assert ctx.images.logins == {"r.test/a:1": "me", "missing": "", "silent": ""}

    run(main, 1)


async def test_a_local_image_is_looked_up_once_a_service_has_a_digest_for_it():
    ctx = replace(await leader_context(), images=FakeResolver())
    await report(ctx, await created(ctx, spec("local:1")), "t1", D1)
    assert dict((await resolve(ctx, "local:1")).digests) == {"local:1": D2}


async def test_malformed_names_and_digests_are_refused():
    ctx = replace(await leader_context(), images=FakeResolver())
    with pytest.raises(InvalidInput, match="invalid image name"):
        await resolve(ctx, "app", "a/../b")
    assert not ctx.images.logins
    await created(ctx, spec("app"))
    with pytest.raises(InvalidInput, match="invalid digest"):
        await updated(ctx, spec("app"), app="latest")


async def test_a_lookup_needs_permission_to_update_the_service():
    ctx = await leader_context()
    await created(ctx, spec("app"))
    [permission] = required_permissions(
        ctx.store.view, "ResolveImages", api.ResolveImagesRequest(service="web")
    )
    assert (permission.verb, permission.name) == ("patch", "web")
    [permission] = required_permissions(ctx.store.view, "ResolveImages", api.ResolveImagesRequest())
    assert permission.verb == "*"


@pytest.mark.parametrize(
    ("source", "policy", "change", "kept"),
    [
        ("registry", PULL_POLICY_IF_NOT_PRESENT, "environment", True),
        ("registry", PULL_POLICY_IF_NOT_PRESENT, "force", True),
        ("registry", PULL_POLICY_ALWAYS, "environment", True),
        ("registry", PULL_POLICY_ALWAYS, "force", False),
        ("node", PULL_POLICY_IF_NOT_PRESENT, "environment", True),
        ("node", PULL_POLICY_IF_NOT_PRESENT, "force", False),
        ("node", PULL_POLICY_ALWAYS, "environment", False),
    ],
)
async def test_which_digests_an_update_without_a_lookup_keeps(source, policy, change, kept):
    ctx, wanted = await leader_context(), spec("app")
    wanted.task.containers[0].pull_policy = policy
    service = await created(ctx, wanted)
    if source == "node":
        await report(ctx, service, "t1", D1)
    else:
        await updated(ctx, wanted, app=D1)
    if change == "force":
        wanted.task.force_update += 1
    else:
        wanted.task.containers[0].environment["A"] = "1"
    assert dict(digests_for(await updated(ctx, wanted))) == ({"app": D1} if kept else {})


async def test_a_forced_update_keeps_the_digest_that_has_run_on_data():
    ctx, wanted = await leader_context(), spec("app")
    wanted.task.containers[0].mounts.add(type=MOUNT_TYPE_VOLUME, source="data", target="/data")
    await report(ctx, await created(ctx, wanted), "t1", D1)
    wanted.task.force_update += 1
    assert dict(digests_for(await updated(ctx, wanted))) == {"app": D1}


async def test_an_update_to_the_running_digest_creates_no_version():
    ctx = await leader_context()
    await report(ctx, await created(ctx, spec("app")), "t1", D1)
    assert (await updated(ctx, spec("app"), app=D1)).spec_version == 1
    assert (await updated(ctx, spec("app"), app=D2)).spec_version == 2
    back = await Rollouts(ctx).rollback_service(api.RollbackServiceRequest(service="web"))
    assert (back.spec_version, dict(digests_for(back))) == (3, {"app": D1})


async def test_a_stack_revision_of_an_older_release_gets_the_digests_that_it_ran():
    ctx, stack = await leader_context(), StackSpec(name="shop", services=[spec("app")])
    stacks = Stacks(ctx)
    [service] = (await stacks.deploy_stack(api.DeployStackRequest(spec=stack))).services
    [stored] = ctx.store.view.stack_revisions
    async with ctx.store.update() as tx:
        with tx.stack_revisions.edit(stored.id) as row:
            row.ClearField("outcome")
            row.ClearField("spec_versions")
    await report(ctx, service, "t1", D1)
    await stacks.deploy_stack(api.DeployStackRequest(spec=stack, image_digests={"app": D2}))
    listed = await stacks.list_stack_revisions(api.ListStackRevisionsRequest(stack="shop"))
    target = rollback_target(listed.revisions)
    back = await stacks.deploy_stack(api.DeployStackRequest(spec=stack, revision=target.number))
    assert dict(digests_for(back.services[0])) == {"app": D1}


async def test_tasks_get_the_platforms_of_their_digest_also_after_a_rollback():
    def platforms(service):
        return list(successor(new_task(service, slot=1)).image_platforms)

    ctx = replace(await leader_context(), images=FakeResolver())
    await created(ctx, spec("app"))
    digests = (await resolve(ctx, "arm", "other")).digests
    assert platforms(await updated(ctx, spec("arm"), **digests)) == ["linux/arm64"]
    ctx.image_platforms.clear()  # as under a new leader
    assert platforms(await updated(ctx, spec("other"), **digests)) == []
    request = api.RollbackServiceRequest(service="web", revision=2)
    assert platforms(await Rollouts(ctx).rollback_service(request)) == ["linux/arm64"]


async def test_a_lookup_uses_the_logins_that_the_tasks_would_use():
    ctx = replace(await leader_context(), images=FakeResolver())
    logins = [("r.test", ""), ("r.test/red", ""), ("r.test", "a"), ("missing.test", "a")]
    logins += [("missing.test", "")]
    rows = [
        RegistryCredential(id=f"r{i}", registry=prefix, namespace=owner, username=owner or prefix)
        for i, (prefix, owner) in enumerate(logins)
    ]
    entries = {".dockercfg": b'{"r.test/pod": {"username": "pod", "password": "x"}}'}
    pod = Service(id="s", spec={"name": "pod", "task": {"pod": {"pull_secrets": [{"name": "p"}]}}})
    secret = Secret(id="p", spec={"name": "p", "entries": entries})
    await put(ctx.store, registry_credentials=rows, secrets=[secret], services=[pod])
    for image, where, username in (
        ("r.test/red/app", {"namespace": "a"}, "a"),
        ("r.test/red/app", {"namespace": "b"}, "r.test/red"),
        ("r.test/red/app", {"namespace": "a", "service": "pod"}, "r.test/red"),
        ("r.test/pod/app", {"service": "pod"}, "pod"),
        ("missing.test/app", {"namespace": "a"}, "missing.test"),
    ):
        await Images(ctx).resolve_images(api.ResolveImagesRequest(images=[image], **where))
        assert ctx.images.logins[image] == username
