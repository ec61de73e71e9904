"""What becomes of a bind source that neither the project nor a node has."""

import pytest

from swarmpy.core.findings.finding import is_risk
from swarmpy.core.storage.binds.absent import PLACEHOLDERS_LABEL
from swarmpy.errors import InvalidInput, WrongState
from swarmpy.pb.objects_pb2 import AnonymousVolume, Volume
from swarmpy.pb.types_pb2 import MOUNT_TYPE_TMPFS
from tests.core.storage.binds.test_plan import (
    GLOBAL,
    PRESENT,
    STABLE,
    World,
    created,
    mounts,
    notes,
    service,
    warnings,
)

TIMEZONE = "'/etc/timezone:/etc/timezone:ro'"


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


def long(source, more="", target="/d"):
    return f"{{type: bind, source: {source}, target: {target}{more}}}"


def container(plan):
    return plan.spec.services[-1].task.containers[0]


def empty_directories(plan):
    found = container(plan).mounts
    return [one.target for one in found if one.type == MOUNT_TYPE_TMPFS and one.read_only]


def risks(plan):
    return [(one.code, *one.objects) for one in plan.findings if is_risk(one)]


def vanish(world):
    for paths in world.paths.values():
        paths.clear()


# --- directories in the long syntax


@pytest.mark.parametrize("more", ["", ", bind: {}", ", bind: {propagation: rshared}"])
@pytest.mark.parametrize(("source", "path"), [("./data", STABLE), ("/srv/data", "/srv/data")])
def test_the_deployment_creates_a_writable_directory_and_the_engine_does_not(
    world, source, path, more
):
    plan = world.plan(service(long(source, more)))
    assert (list(created(plan)), warnings(plan)) == ([path], [])
    assert [(one.source, one.create) for one in container(plan).mounts] == [(path, False)]


def test_it_is_created_once_even_if_the_stack_was_removed(world):
    world.deploy(service(long("/srv/data")))
    vanish(world)
    assert not world.plan(service(long("/srv/data"))).create
    world.remove_stack()
    for _ in range(2):
        plan = world.plan(service(long("/srv/data")))
        world.record(plan.directories)
        assert not plan.create
        assert "mounted it before" in warnings(plan)[0]


def test_it_is_not_created_while_a_node_is_silent(world):
    del world.paths["n3"]
    with pytest.raises(WrongState, match="no response from n3"):
        world.plan(service(long("/srv/data")))


@pytest.mark.parametrize("mount", ["'/mnt/nas/new:/new'", long("/mnt/nas/new")])
def test_a_new_directory_does_not_bring_back_a_vanished_one_above_it(world, mount):
    world.deploy(service("'/mnt/nas:/nas'"))
    vanish(world)
    plan = world.plan(service("'/mnt/nas:/nas'"), service(mount, name="new"))
    assert not plan.create
    assert any("/mnt/nas has vanished" in text for text in warnings(plan))


# --- placeholders


@pytest.mark.parametrize("more", ["", GLOBAL])
@pytest.mark.parametrize(
    ("mount", "name"),
    [
        ("'/srv/data:/d:ro'", "/srv/data"),
        ("'./data:/d:ro'", "./data"),
        ("'../data:/d:ro'", "../data"),
        ("'./certs/site.pem:/d'", "./certs/site.pem"),
        ("'./Caddyfile:/d:ro'", "./Caddyfile"),
        (long("/srv/data", ", read_only: true"), "/srv/data"),
        (long("./app.conf"), "./app.conf"),
        (long("./app.conf", ", bind: {create_host_path: true}"), "./app.conf"),
    ],
)
def test_a_file_or_read_only_source_is_an_empty_directory_and_a_risk_once(world, mount, name, more):
    assert risks(world.plan(service(mount, more))) == [], "it is no risk for a new service"
    world.deploy(service("", more))
    first = world.deploy(service(mount, more))
    assert (empty_directories(first), mounts(first), first.create) == (["/d"], {"web": []}, {})
    assert risks(first) == [("SourceAbsent", name)]
    again = world.plan(service(mount, more))
    assert (again.spec, risks(again), len(warnings(again))) == (first.spec, [], 1)


def test_the_next_deployment_mounts_what_the_project_or_a_node_has_by_then(world):
    both = service("'./site.pem:/site.pem:ro', '/mnt/media:/media:ro'")
    world.deploy(both)
    world.write("site.pem")
    world.paths["n2"]["/mnt/media"] = PRESENT
    plan = world.plan(both)
    assert (mounts(plan), warnings(plan)) == ({"web": [("/mnt/media", "n2")]}, [])
    assert [one.target for one in container(plan).secrets] == ["/site.pem"]
    assert not empty_directories(plan)
    assert PLACEHOLDERS_LABEL not in container(plan).labels


def test_a_deployed_service_can_get_one_where_it_had_nothing(world):
    world.deploy(service(""))
    assert empty_directories(world.plan(service("'/srv/new:/d:ro'"))) == ["/d"]


def test_it_ends_the_wait_of_a_service_that_an_earlier_release_could_not_start(world):
    world.run(world.load(service("'/srv/a.pem:/d'")).spec)
    world.started.clear()
    assert empty_directories(world.plan(service("'/srv/a.pem:/d'"))) == ["/d"]


@pytest.mark.parametrize("parent", ["'./data:/etc/app'", "/etc/app", "'./conf:/etc/app:ro'"])
def test_a_file_inside_another_mount_leaves_no_mount_point_there(world, parent):
    world.write("conf/other")
    both = service(f"{parent}, './app.conf:/etc/app/app.conf'")
    plan = world.deploy(both)
    assert "/etc/app/app.conf" not in {one.target for one in container(plan).mounts}
    assert "so nothing is mounted there" in warnings(plan)[-1] + warnings(plan)[0]
    assert not risks(world.plan(both))


def test_a_data_policy_for_its_target_is_no_error(world):
    plan = world.plan(service("'./a.json:/a.json'", ", x-swarmpy: {data: {/a.json: local}}"))
    assert empty_directories(plan) == ["/a.json"]


def test_pod_security_allows_one_for_a_file_of_the_project(world):
    world.allows_host_paths = False
    assert empty_directories(world.plan(service("'./a.pem:/d:ro'"))) == ["/d"]


@pytest.mark.parametrize("label", ["x", "3", "[[]]", "'['"])
def test_a_label_that_the_user_has_set_does_no_harm(world, label):
    plan = world.plan(service("'./a.pem:/d'", f', labels: {{{PLACEHOLDERS_LABEL}: "{label}"}}'))
    assert container(plan).labels[PLACEHOLDERS_LABEL] == '["/d"]'


@pytest.mark.parametrize(
    ("written", "read"), [("/srv/certs", "/srv/certs/live"), ("./data/sub", "./data")]
)
def test_a_read_only_directory_that_another_mount_writes_to_is_created(world, written, read):
    plan = world.plan(service(f"'{written}:/w'", name="a"), service(f"'{read}:/r:ro'"))
    assert (len(created(plan)), len(plan.create), empty_directories(plan)) == (2, 1, [])


@pytest.mark.parametrize("written", ["./data", "./data/sub"])
def test_so_is_one_that_a_service_of_an_inactive_profile_writes_to(world, written):
    tool = service(f"'{written}:/w'", ", profiles: [tools]", "tool")
    assert list(created(world.plan(tool, service("'./data:/r:ro'")))) == [STABLE]


def test_a_slash_at_its_end_makes_a_source_a_directory(world):
    assert list(created(world.plan(service("'/srv/acme.sh/:/acme.sh'")))) == ["/srv/acme.sh"]


def test_a_file_inside_a_tmpfs_is_not_left_out_because_writes_would_be_lost(world):
    plan = world.plan(service("'./acme.sh:/home/.acme.sh'", ", tmpfs: [/home]"))
    assert empty_directories(plan) == ["/home/.acme.sh"]


# --- what is awaited


@pytest.mark.parametrize(
    ("mount", "reason"),
    [
        (long("/srv/data", ", bind: {create_host_path: false}"), "does not allow creating"),
        (long("./a.conf", ", bind: {create_host_path: false}"), "does not allow creating"),
        ("'/run/app.sock:/s'", "a socket"),
        ("'/run/dbus/system_bus_socket:/s:ro'", "a socket"),
        ("'./app.db:/d'", "a database"),
        ("'./state:/state.sqlite3:ro'", "a database"),
        ("'/dev/no-such-device:/d'", "a system path"),
        ("'/etc/machine-id:/d:ro'", "a system path"),
    ],
)
def test_what_no_directory_can_replace_is_awaited(world, mount, reason):
    plan = world.plan(service(mount))
    [warning] = warnings(plan)
    assert "is missing on n1, n2, n3, so shop_web cannot start there" in warning
    assert reason in warning
    assert not plan.create
    world.deploy(service(""))
    with pytest.raises(InvalidInput, match="is missing on n1, n2, n3, so shop_web"):
        world.plan(service(mount))


@pytest.mark.parametrize("mount", ["'/srv/a.conf:/d'", "'/mnt/nas:/d:ro'"])
def test_a_source_that_has_vanished_is_awaited(world, mount):
    world.paths["n1"].update({"/srv/a.conf": PRESENT, "/mnt/nas": PRESENT})
    first = world.deploy(service(mount))
    vanish(world)
    assert world.plan(service(mount)).spec == first.spec
    world.deploy(service(""))
    with pytest.raises(InvalidInput, match="mounted it before"):
        world.plan(service(mount))


@pytest.mark.parametrize("mount", ["'/srv/data:/d'", "'/srv/data:/d:ro'"])
def test_a_source_that_a_removed_stack_has_written_to_is_awaited(world, mount):
    world.deploy(service("'/srv/data:/d'"))
    world.remove_stack()
    vanish(world)
    plan = world.plan(service(mount))
    assert (mounts(plan), plan.create) == ({"web": [("/srv/data",)]}, {})


@pytest.mark.parametrize("new", ["'./typo:/d:ro'", "'/srv/typo.conf:/d/'", long("/srv/typo")])
@pytest.mark.parametrize("old", ["'./conf:/d:ro'", "'/srv/data:/d'", "/d", ""])
def test_nothing_empty_replaces_what_the_service_had_at_that_target(world, old, new):
    world.write("conf/file")
    world.deploy(service(old))
    if not old:  # its image has that VOLUME
        world.anonymous_volumes = [
            Volume(anonymous=AnonymousVolume(workload="shop_web", target="/d"))
        ]
    with pytest.raises(InvalidInput, match="replaces what shop_web has at /d"):
        world.plan(service(new))


def test_a_node_that_has_the_source_is_preferred(world):
    world.paths["n3"]["/srv/a.conf"] = PRESENT
    assert mounts(world.plan(service("'/srv/a.conf:/d'"))) == {"web": [("/srv/a.conf", "n3")]}


def test_a_silent_node_neither_starts_nor_ends_a_placeholder(world):
    web, silent = service("'/srv/a.conf:/d'"), world.paths.pop("n3")
    undecided = world.plan(web)
    assert mounts(undecided) == {"web": [("/srv/a.conf",)]}
    assert "n3 may have it" in warnings(undecided)[0]
    world.paths["n3"] = silent
    first = world.deploy(web)
    del world.paths["n3"]
    assert world.plan(web).spec == first.spec


@pytest.mark.parametrize("condition", ["service_completed_successfully", "service_healthy"])
def test_a_file_that_a_dependency_may_generate_is_awaited_in_its_directory(world, condition):
    plan = world.plan(
        service("'./data:/out'", ", healthcheck: {test: x}", name="init"),
        service(
            "'./data/a.conf:/a.conf:ro'", f", depends_on: {{init: {{condition: {condition}}}}}"
        ),
    )
    assert mounts(plan)["web"] == [(f"{STABLE}/a.conf",)]
    assert "shop_init has to create it" in warnings(plan)[0]


# --- /etc/timezone


@pytest.mark.parametrize("having", [(), ("n1",)])
def test_a_missing_time_zone_file_changes_no_spec_and_gets_a_note(world, having):
    for name in having:
        world.paths[name]["/etc/timezone"] = PRESENT
    world.deploy(service(""))
    plan = world.plan(service(TIMEZONE))
    assert (plan.spec, plan.create) == (world.load(service(TIMEZONE)).spec, {})
    assert not warnings(plan)
    assert "n2, n3, and is not mounted there" in notes(plan)[0]
