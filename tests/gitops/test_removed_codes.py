"""A stored stack or a followed repository can list codes that no finding has any longer."""

import pytest

from swarmpy.core.findings.catalogue import REMOVED_CODES, all_kinds
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack_text
from tests.gitops.team import FOLLOW, simulated
from tests.gitops.test_apply_variables import APPLY, WEB, container, deploy
from tests.gitops.test_variables import SET

CODES = ", ".join(sorted(REMOVED_CODES))
FILE = f"{WEB}\nx-swarmpy: {{silence: [{CODES}], fail_on: [warning, {CODES}]}}"


def test_no_finding_has_a_removed_code():
    assert REMOVED_CODES.isdisjoint(all_kinds())


@pytest.mark.parametrize("key", ["silence", "fail_on"])
def test_another_unknown_code_is_an_error(key):
    text = f"services: {{web: {{image: web}}}}\nx-swarmpy: {{{key}: [RouteExpose]}}"
    with pytest.raises(InvalidManifest, match="RouteExposed"):
        load_stack_text(text, name="shop", deployed={})


@simulated()
async def test_a_stored_stack_is_applied_rolled_back_and_exported(team):
    await team.run(f"{SET} KEY=1")
    await deploy(team, {"compose.yaml": FILE})
    await team.run(f"{SET} KEY=2")
    await team.run(APPLY)
    assert container(team, "web").environment["KEY"] == "2"
    await team.run("stack rollback shop")
    assert container(team, "web").environment["KEY"] == "1"
    exported = load_stack_text(await team.client().export_stack("shop"), name="shop", deployed={})
    assert set(exported.spec.silence) == REMOVED_CODES
    assert "no such code" in await team.run(f"{APPLY} --accept FilesNotSent", 2)


@simulated()
async def test_a_followed_repository_is_deployed(team):
    await team.run(f"{SET} KEY=1")
    team.push("first", FILE)
    await team.run(FOLLOW)
    assert container(team, "web").environment["KEY"] == "1"
