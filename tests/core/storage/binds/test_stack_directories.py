"""Seeding a stack's own directories, mounting them under pod security, and the errors of a plan."""

import pytest

from swarmpy.core.storage.binds.follow import Follower
from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.pb.binds_pb2 import PATH_STATE_PRESENT as PRESENT
from tests.core.storage.binds.test_plan import (
    GLOBAL,
    STABLE,
    World,
    created,
    mounts,
    notes,
    on,
    service,
    warnings,
)

DATA = service("'./data:/d'")


@pytest.fixture(params=["administrator", "member"])
def world(request, tmp_path):
    world = World(tmp_path)
    world.allows_host_paths = request.param == "administrator"
    return world


@pytest.fixture
def member(tmp_path):
    world = World(tmp_path)
    world.allows_host_paths = False
    return world


def test_a_directory_that_0_4_has_seeded_stays_and_each_plan_reports_a_change(world, monkeypatch):
    world.write("data/sub/app.ini", "a=1", 0o640)
    with monkeypatch.context() as patch:
        patch.setattr(Follower, "query", None)  # that release kept no record of the files
        first = world.deploy(DATA)
    [paths] = first.create.values()
    file = paths[STABLE].content.entries[-1]
    assert (file.path, file.data, file.mode) == ("sub/app.ini", b"a=1", 0o640)
    assert "with the project's files" in notes(first)[0]
    assert not warnings(first)
    world.other_checkout()
    for text, mode, warns in (("a=1", 0o600, False), ("a=2", 0o600, True), ("a=2", 0o600, True)):
        world.write("data/sub/app.ini", text, mode)
        again = world.deploy(DATA)
        assert (again.spec, again.create) == (first.spec, {})
        assert ["local content is not sent" in one for one in warnings(again)] == [True] * warns
    world.remove_stack()
    world.write("data/sub/app.ini", "a=1")
    again = world.deploy(DATA)
    assert (again.spec, again.create, warnings(again)) == (first.spec, {}, [])
    assert len(world.plan(service("'./data:/d:ro'")).spec.secrets) == 1


def test_a_vanished_directory_is_not_seeded_again(world):
    world.write("data/file")
    world.deploy(DATA)
    for paths in world.paths.values():
        paths.clear()
    assert not world.plan(DATA).create


def test_a_deployment_that_seeded_only_some_nodes_can_be_repeated(world):
    world.write("data/file")
    world.paths["n2"][STABLE] = PRESENT
    plan = world.plan(service("'./data:/d'", GLOBAL))
    assert created(plan) == {STABLE: ["n1", "n3"]}
    assert plan.create["n3"][STABLE].content.entries[-1].data == b"x"


def test_a_directory_that_exists_only_as_a_parent_does_not_count_as_seeded(world):
    world.deploy(service("'./data/sub:/d'"))
    for paths in world.paths.values():
        if paths:
            paths[STABLE] = PRESENT
    world.write("data/file")
    with pytest.raises(InvalidInput, match="a directory in it is on a node already"):
        world.plan(DATA)


def test_one_error_names_every_mount_that_cannot_work(world):
    for name in ("one", "two"):
        world.write(f"{name}/file", "x" * (17 << 20))
    with pytest.raises(InvalidInput, match="2 bind mounts cannot work") as caught:
        world.plan(service("'./one:/1', './data:/d'"), service("'./two:/2'", name="b"))
    for name in ("one", "two"):
        assert f"swarmpy volume restore shop_{name} -" in caught.value.message
    assert ("on a node" in caught.value.message) == world.allows_host_paths


def test_the_ordinary_file_of_a_member(member):
    member.write("a.conf")
    for paths in member.paths.values():
        paths["/etc/localtime"] = PRESENT
    long = "{type: bind, source: ./data, target: /d, bind: {create_host_path: true}}"
    plan = member.plan(service(f"'./a.conf:/a:ro', {long}, '/etc/localtime:/t:ro'", on("n2")))
    assert mounts(plan) == {"web": [(STABLE, "n2"), ("/etc/localtime",)]}
    assert (len(plan.spec.secrets), created(plan), warnings(plan)) == (1, {STABLE: ["n2"]}, [])


def test_a_member_gets_one_error_for_all_host_paths(member):
    with pytest.raises(PermissionDenied, match="5 bind mounts cannot work") as caught:
        member.plan(
            service("'/etc/localtime:/t', '/var/run/docker.sock:/s', './data:/d'"),
            service("'../up:/u', './data/sub:/d'", name="b"),
        )
    for text in ("with :ro", "docker.sock", "/up", f"{STABLE}/sub inside the writable mount"):
        assert text in caught.value.message


def test_pod_security_changes_no_mount_that_is_in_use(tmp_path):
    world = World(tmp_path)
    long = "{type: bind, source: ./data, target: /d, bind: {create_host_path: true}}"
    file = service(f"{long}, './data/sub:/s', '/srv/db:/db'")
    first = world.deploy(file)
    world.allows_host_paths, world.paths = False, {name: {} for name in world.nodes}
    assert world.plan(file).spec == first.spec
