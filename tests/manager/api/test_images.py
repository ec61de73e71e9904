"""Which tags are looked up, and which digests an update keeps."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from swarmpy.core.container.images import digests_for
from swarmpy.core.stack.history import rollback_target
from swarmpy.errors import ImageMissing, InvalidInput
from swarmpy.manager.api.images import RESOLVE_TIMEOUT_S, Images
from swarmpy.manager.api.rollouts import Rollouts
from swarmpy.manager.api.services import Services
from swarmpy.manager.api.stacks import Stacks
from swarmpy.manager.auth.rbac import needs_of
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.objects_pb2 import RegistryCredential
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import PULL_POLICY_ALWAYS, PULL_POLICY_IF_NOT_PRESENT
from swarmpy.testing.virtual_loop import run
from tests.manager.one_manager import leading_seat, put
from tests.manager.test_image_pins import D1, D2, report, spec


class FakeResolver:
    def __init__(self):
        self.logins = {}
        """Image -> the user name of each lookup."""

    async def is_local_only(self, image):
        return image.startswith("local")

    async def digest(self, image, credential):
        self.logins[image] = credential.username if credential else ""
        if image.startswith("silent"):
            await asyncio.Event().wait()
        if image.startswith("missing"):
            raise ImageMissing("manifest unknown")
        return D2


async def resolve(seat, *images):
    return await Images(seat).resolve_images(api.ResolveImagesRequest(images=images))


async def created(seat, wanted):
    return await Services(seat).create_service(api.CreateServiceRequest(spec=wanted))


async def updated(seat, wanted, **digests):
    request = api.UpdateServiceRequest(service="web", spec=wanted, image_digests=digests)
    return await Services(seat).update_service(request)


def test_each_image_gets_a_digest_or_an_error_within_the_time_limit():
    async def main(_rng):
        seat = replace(await leading_seat(), images=FakeResolver())
        login = RegistryCredential(id="r", registry="r.test", username="me")
        await put(seat.store, registry_credentials=[login])
        started = asyncio.get_running_loop().time()
        response = await resolve(seat, "r.test/a:1", "missing", "silent", "local:1", f"a@{D1}")
        assert asyncio.get_running_loop().time() - started == pytest.approx(RESOLVE_TIMEOUT_S)
        assert dict(response.digests) == {"r.test/a:1": D2}
        assert dict(response.errors) == {
            "missing": "manifest unknown",
            "silent": "no response within 10 s",
        }
        assert seat.images.logins == {"r.test/a:1": "me", "missing": "", "silent": ""}

    run(main, 1)


async def test_a_local_image_is_looked_up_once_a_service_has_a_digest_for_it():
    seat = replace(await leading_seat(), images=FakeResolver())
    await report(seat, await created(seat, spec("local:1")), "t1", D1)
    assert dict((await resolve(seat, "local:1")).digests) == {"local:1": D2}


async def test_malformed_names_and_digests_are_refused():
    seat = replace(await leading_seat(), images=FakeResolver())
    with pytest.raises(InvalidInput, match="invalid image name"):
        await resolve(seat, "app", "a/../b")
    assert not seat.images.logins
    await created(seat, spec("app"))
    with pytest.raises(InvalidInput, match="invalid digest"):
        await updated(seat, spec("app"), app="latest")


async def test_a_lookup_needs_permission_to_update_the_service():
    seat = await leading_seat()
    await created(seat, spec("app"))
    [need] = needs_of(seat.store.view, "ResolveImages", api.ResolveImagesRequest(service="web"))
    assert (need.verb, need.name) == ("patch", "web")
    [need] = needs_of(seat.store.view, "ResolveImages", api.ResolveImagesRequest())
    assert need.verb == "*"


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
    seat, wanted = await leading_seat(), spec("app")
    wanted.task.containers[0].pull_policy = policy
    service = await created(seat, wanted)
    if source == "node":
        await report(seat, service, "t1", D1)
    else:
        await updated(seat, wanted, app=D1)
    if change == "force":
        wanted.task.force_update += 1
    else:
        wanted.task.containers[0].environment["A"] = "1"
    assert dict(digests_for(await updated(seat, wanted))) == ({"app": D1} if kept else {})


async def test_an_update_to_the_running_digest_creates_no_version():
    seat = await leading_seat()
    await report(seat, await created(seat, spec("app")), "t1", D1)
    assert (await updated(seat, spec("app"), app=D1)).spec_version == 1
    assert (await updated(seat, spec("app"), app=D2)).spec_version == 2
    back = await Rollouts(seat).rollback_service(api.RollbackServiceRequest(service="web"))
    assert (back.spec_version, dict(digests_for(back))) == (3, {"app": D1})


async def test_a_stack_revision_of_an_older_release_gets_the_digests_that_it_ran():
    seat, stack = await leading_seat(), StackSpec(name="shop", services=[spec("app")])
    stacks = Stacks(seat)
    [service] = (await stacks.deploy_stack(api.DeployStackRequest(spec=stack))).services
    [stored] = seat.store.view.stack_revisions
    async with seat.store.update() as tx:
        with tx.stack_revisions.edit(stored.id) as row:
            row.ClearField("outcome")
            row.ClearField("spec_versions")
    await report(seat, service, "t1", D1)
    await stacks.deploy_stack(api.DeployStackRequest(spec=stack, image_digests={"app": D2}))
    listed = await stacks.list_stack_revisions(api.ListStackRevisionsRequest(stack="shop"))
    target = rollback_target(listed.revisions)
    back = await stacks.deploy_stack(api.DeployStackRequest(spec=stack, revision=target.number))
    assert dict(digests_for(back.services[0])) == {"app": D1}
