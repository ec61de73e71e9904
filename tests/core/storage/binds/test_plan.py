"""Which case applies to the source of a bind mount, and on which nodes."""

from collections import defaultdict
from pathlib import Path

import pytest

from swarmpy.core.findings.finding import sentence
from swarmpy.core.model.binds import DIRECTORY_KEY, bind_mounts
from swarmpy.core.scheduler.context import EMPTY_CONTEXT
from swarmpy.core.stack.forecast import ClusterSnapshot
from swarmpy.core.storage.binds.directories import RECORDS_MAX, Directory, with_records
from swarmpy.core.storage.binds.follow import Follower
from swarmpy.core.storage.binds.plan import plan_binds
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.core.storage.binds.state import BindState
from swarmpy.core.storage.binds.tree import parse_directory
from swarmpy.core.validation.stack import validate_stack
from swarmpy.errors import InvalidInput, WrongState
from swarmpy.manifest.load import load_stack
from swarmpy.pb.binds_pb2 import PATH_STATE_EMPTY as EMPTY
from swarmpy.pb.binds_pb2 import PATH_STATE_MISSING as MISSING
from swarmpy.pb.binds_pb2 import PATH_STATE_PRESENT as PRESENT
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_NOTE
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_BOUND, Volume
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN
from tests.support.builders import node

STABLE = "/var/lib/swarmpy-projects/shop/data"
GLOBAL = ", deploy: {mode: global}"


def on(name):
    return f", deploy: {{placement: {{constraints: [node.id == {name}]}}}}"


def service(mounts, more="", name="web"):
    return f"  {name}: {{image: app, volumes: [{mounts}]{more}}}\n"


class Paths(dict):
    def get(self, path, _default=None):
        return super().get(path, MISSING)


class World:
    """Three nodes, and a project on a machine that is none of them."""

    def __init__(self, directory: Path):
        self.root, self.project = directory, directory / "project"
        self.project.mkdir()
        self.nodes = {name: node(name) for name in ("n1", "n2", "n3")}
        self.paths = {name: Paths() for name in self.nodes}
        self.deployed, self.started, self.volumes = {}, set(), {}
        self.allows_host_paths, self.tasks = True, []
        self.anonymous_volumes = []

    def write(self, name, text="x", mode=0o644):
        path = self.project / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(mode)

    def other_checkout(self):
        self.project = self.root / "other"
        self.project.mkdir()

    def host_project(self, name, *files):
        """Make a node the machine that has the project."""
        for file in ("compose.yaml", *files):
            self.paths[name][str(self.project / file)] = PRESENT

    def load(self, *services, top=""):
        self.write("compose.yaml", "services:\n" + "".join(services) + top)
        return load_stack([self.project / "compose.yaml"], name="shop", environment={})

    def plan(self, *services, top=""):
        loaded, nodes = self.load(*services, top=top), list(self.nodes.values())
        state = BindState(
            self.nodes,
            self.paths,
            self.deployed,
            self.started,
            "/var/lib/swarmpy-projects/shop",
            self.allows_host_paths,
            anonymous_volumes=self.anonymous_volumes,
        )
        cluster = ClusterSnapshot(nodes, self.tasks, EMPTY_CONTEXT, 0, self.volumes.get)
        plan = plan_binds(loaded.spec, loaded.bind_sources, state, cluster)
        for source in plan.located:  # these nodes do not report their files
            Follower(source, plan, state).finish([])
        validate_stack(plan.spec)
        return plan

    def deploy(self, *services):
        plan = self.plan(*services)
        for name, paths in plan.create.items():
            self.paths[name].update(dict.fromkeys(paths, PRESENT))
        self.run(plan.spec)
        self.record(plan.directories, plan.digests)
        return plan

    def record(self, directories, digests=None):
        for one in self.nodes.values():
            records = with_records(one, "shop", directories, digests)
            del one.bind_directories[:]
            one.bind_directories.extend(records)

    def remove_stack(self):
        self.deployed, self.started = {}, set()

    def leave_data_in_project(self):
        """Deploy on n2, remove the stack, and use another checkout. Return the data's path."""
        self.host_project("n2")
        [path] = created(self.deploy(service("'./data:/d'")))
        self.remove_stack()
        self.other_checkout()
        return path

    def run(self, spec):
        self.deployed = {name: one.task for name, one in workloads_of(spec).items()}
        self.started |= {one.source for task in self.deployed.values() for one in bind_mounts(task)}


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


def notes(plan):
    return [sentence(one) for one in plan.findings if one.severity == FINDING_SEVERITY_NOTE]


def warnings(plan):
    return [sentence(one) for one in plan.findings if one.severity > FINDING_SEVERITY_NOTE]


def mounts(plan):
    """Return service -> (source, nodes) of its bind mounts."""
    return {
        name.removeprefix("shop_"): [(one.source, *one.node_ids) for one in bind_mounts(spec.task)]
        for name, spec in workloads_of(plan.spec).items()
    }


def created(plan):
    found = defaultdict(list)
    for name, paths in sorted(plan.create.items()):
        for path in paths:
            found[path].append(name)
    return found


# --- missing directories


@pytest.mark.parametrize(("source", "path"), [("./data", STABLE), ("/srv/data", "/srv/data")])
def test_a_missing_directory_is_created_on_one_node_for_all_its_users(world, source, path):
    plan = world.plan(
        service(f"'{source}:/d:ro'", ", deploy: {replicas: 3}", "a"),
        service(f"'{source}:/d'", on("n2"), "b"),
    )
    assert created(plan) == {path: ["n2"]}
    assert mounts(plan) == {"a": [(path, "n2")], "b": [(path, "n2")]}
    assert notes(plan)[0].endswith("on n2; shop_a, shop_b will run there")
    assert not warnings(plan)


def test_a_task_goes_to_the_node_that_has_the_path_even_if_that_is_drained(world):
    world.paths["n3"]["/srv/data"] = PRESENT
    world.nodes["n3"].spec.availability = AVAILABILITY_DRAIN
    plan = world.plan(service("'/srv/data:/d'"))
    assert (mounts(plan), created(plan)) == ({"web": [("/srv/data", "n3")]}, {})


def test_a_path_that_all_nodes_have_restricts_nothing(world):
    for paths in world.paths.values():
        paths["/mnt/nas"] = PRESENT
    plan = world.plan(service("'/mnt/nas:/d'"))
    assert (mounts(plan), notes(plan), warnings(plan)) == ({"web": [("/mnt/nas",)]}, [], [])


@pytest.mark.parametrize("name", ["conf.d", ".db", "example.com", "v1.2"])
def test_a_dot_in_its_name_does_not_make_it_a_file(world, name):
    assert list(created(world.plan(service(f"'/srv/{name}:/d'")))) == [f"/srv/{name}"]


@pytest.mark.parametrize("more", ["", GLOBAL])
@pytest.mark.parametrize("source", ["./data", "/srv/data"])
def test_a_directory_that_has_vanished_is_not_created_again(world, source, more):
    first = world.deploy(service(f"'{source}:/d'", more))
    for paths in world.paths.values():
        paths.clear()
    again = world.plan(service(f"'{source}:/d'", more))
    assert (again.spec, again.create) == (first.spec, {})
    assert "no empty directory replaces it" in warnings(again)[0]


def test_an_empty_mount_point_on_another_node_does_not_replace_vanished_data(world):
    first = world.deploy(service("'/srv/data:/d'"))
    for name, paths in world.paths.items():
        paths["/srv/data"] = MISSING if name in first.create else EMPTY
    assert world.plan(service("'/srv/data:/d'")).spec == first.spec


@pytest.mark.parametrize(
    ("more", "nodes"),
    [
        (GLOBAL, ()),
        (", deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}", ("n1", "n2", "n3")),
    ],
)
def test_a_service_that_needs_several_nodes_gets_a_directory_on_each(world, more, nodes):
    plan = world.plan(service("'./data:/d'", more))
    assert created(plan) == {STABLE: ["n1", "n2", "n3"]}
    assert mounts(plan) == {"web": [(STABLE, *nodes)]}
    assert "a separate directory on each of n1, n2, n3, because shop_web needs" in warnings(plan)[0]


def test_a_new_directory_is_created_beside_the_other_data_of_its_services(world):
    world.paths["n2"]["/mnt/media"] = PRESENT
    world.volumes["shop_v"] = Volume(node_ids=["n3"], binding=VOLUME_BINDING_BOUND)
    plan = world.plan(
        service("'./data:/d'", name="a"),
        service("'./data/sub:/d', '/mnt/media:/m'", name="b"),
        service("'/srv/c:/d', 'v:/v'", name="c"),
        top="volumes: {v: {}}",
    )
    assert created(plan) == {STABLE: ["n2"], f"{STABLE}/sub": ["n2"], "/srv/c": ["n3"]}


def test_a_read_only_path_does_not_gather_services_on_one_node(world):
    for paths in world.paths.values():
        paths["/etc/localtime"] = PRESENT
    plan = world.plan(*(service(f"'./{n}:/d', '/etc/localtime:/t:ro'", name=n) for n in "abc"))
    assert sorted(plan.create) == ["n1", "n2", "n3"]


def test_the_scheduler_chooses_the_node(world):
    world.nodes["n2"] = node("n2", cpus=16)
    big = ", deploy: {resources: {reservations: {cpus: '%d'}}}"
    assert created(world.plan(service("'./data:/d'", big % 8))) == {STABLE: ["n2"]}
    unplaced = world.plan(service("'./data:/d'", big % 99))
    assert not unplaced.create
    assert "no node can run the tasks now" in warnings(unplaced)[0]
    assert "99.0 cpus" in warnings(unplaced)[0]


@pytest.mark.parametrize("has_project", [False, True])
def test_a_reservation_counts_once_for_all_directories_of_its_service(world, has_project):
    world.nodes = {name: node(name, cpus=1) for name in ("n1", "n2")}
    for name in world.nodes if has_project else ():
        world.host_project(name)
    reserved = ", deploy: {resources: {reservations: {cpus: '1'}}}"
    four = "'./{0}1:/1', './{0}2:/2', './{0}3:/3', './{0}4:/4'"
    plan = world.plan(*(service(four.format(name), reserved, name) for name in "abc"))
    assert sorted(path[-2] for path in created(plan)) == [*"aaaabbbb"]
    unplaced = [one for one in plan.findings if one.code == "BindSourceMissing"]
    assert [(*one.objects, "1.0 cpus" in one.message) for one in unplaced] == [("shop_c", True)] * 4


def test_the_only_node_gets_the_directory_of_a_task_that_does_not_fit_yet(world):
    world.nodes = {"n1": node("n1", cpus=1)}
    plan = world.plan(service("'./data:/d'", ", deploy: {resources: {reservations: {cpus: '4'}}}"))
    assert (created(plan), warnings(plan)) == ({STABLE: ["n1"]}, [])


def test_on_a_single_node_a_location_is_a_verbose_note(world):
    assert [one.verbose for one in world.plan(service("'./data:/d'")).findings] == [False]
    world.nodes = {"n1": world.nodes["n1"]}
    assert [one.verbose for one in world.plan(service("'./data:/d'")).findings] == [True]


def test_nothing_is_created_while_a_node_that_may_have_the_data_is_silent(world):
    del world.paths["n3"]
    with pytest.raises(WrongState, match="no response from n3"):
        world.plan(service("'./data:/d'"))
    assert created(world.plan(service("'./data:/d'", on("n1")))) == {STABLE: ["n1"]}


@pytest.mark.parametrize("mount", ["'./data:/d'", "'./a.conf:/a:ro'", "'./full:/d'"])
def test_with_a_node_that_cannot_tell_the_mount_stays_as_it_is(world, mount):
    world.write("a.conf")
    world.write("full/file")
    world.paths["n3"] = {}
    plan = world.plan(service(mount))
    assert (plan.spec, plan.create) == (world.load(service(mount)).spec, {})
    assert "because n3 cannot look for it" in warnings(plan)[0]


def test_an_empty_source_keeps_its_modes_and_directories(world):
    world.write("data/db/.gitkeep")
    world.write("acme.json", "", 0o600)
    (world.project / "data").chmod(0o777)
    [paths] = world.plan(service("'./data:/d', './acme.json:/a'")).create.values()
    file, directory = (new.content.entries for new in paths.values())
    assert [(one.path, one.directory, one.mode) for one in file] == [("", False, 0o600)]
    assert ([one.path for one in directory], directory[0].mode) == (["", "db"], 0o777)


# --- the same data again


def test_on_the_projects_own_host_a_directory_is_created_in_the_project(world):
    world.host_project("n2")
    path = str(world.project / "data")
    assert created(world.plan(service("'./data:/d'"))) == {path: ["n2"]}
    assert created(world.plan(service("'./data:/d'", on("n3")))) == {STABLE: ["n3"]}
    world.nodes["n2"].spec.availability = AVAILABILITY_DRAIN
    assert list(created(world.plan(service("'./data:/d'")))) == [STABLE]


@pytest.mark.parametrize("first_host", [None, "n2"])
@pytest.mark.parametrize("local", ["absent", "full", "empty on a node"])
def test_another_checkout_finds_the_same_data(world, first_host, local):
    if first_host:
        world.host_project(first_host)
    first = world.deploy(service("'./data:/d'"))
    world.other_checkout()
    if local == "full":
        world.write("data/file")
    elif local != "absent":
        world.host_project("n3")
        world.paths["n3"][str(world.project / "data")] = EMPTY
    again = world.plan(service("'./data:/d'"))
    assert (again.spec, again.create) == (first.spec, {})
    assert any("local content is not sent" in text for text in warnings(again)) == (local == "full")


@pytest.mark.parametrize("host", [None, "n2"])
def test_a_similar_name_is_another_directory(world, host):
    if host:
        world.host_project(host)
    world.deploy(service("'./old/data:/d'"))
    assert len(created(world.plan(service("'./data:/d'")))) == 1
    world.other_checkout()
    both = world.plan(service("'./old/data:/d'"), service("'./data:/d'", name="new"))
    assert list(created(both)) == [STABLE]


def test_a_new_stack_of_the_same_name_and_a_new_service_find_the_data(world):
    world.deploy(service("'./data:/d'", on("n3")))
    world.other_checkout()
    both = world.plan(service("'./data:/d'", on("n3")), service("'./data:/e'", name="new"))
    assert mounts(both) == {"web": [(STABLE, "n3")], "new": [(STABLE, "n3")]}
    world.deployed, world.started = {}, set()
    again = world.plan(service("'./data:/d'"))
    assert (mounts(again), again.create) == ({"web": [(STABLE, "n3")]}, {})


@pytest.mark.parametrize("removed", ["stack", "service"])
@pytest.mark.parametrize("second_host", [None, "n2", "n3"])
@pytest.mark.parametrize("first_host", [None, "n2"])
def test_another_checkout_finds_the_data_after_a_removal(world, first_host, second_host, removed):
    if first_host:
        world.host_project(first_host)
    first = world.deploy(service("'./data:/d'"))
    [(path, node_id)] = mounts(first)["web"]
    if removed == "stack":
        world.remove_stack()
    else:
        world.deploy(service("'./logs:/l'", name="other"))
    world.other_checkout()
    if second_host:
        world.host_project(second_host)
        world.paths[second_host][str(world.project / "data")] = EMPTY
    again = world.deploy(service("'./data:/d'"))
    assert (again.spec, again.create) == (first.spec, {})
    warning = f"./data is {path} on {node_id}, where an earlier deployment left data"
    assert [text.partition(";")[0] for text in warnings(again)] == [warning] * bool(first_host)
    assert warnings(world.plan(service("'./data:/d'"))) == []


@pytest.mark.parametrize("is_removed", [False, True])
@pytest.mark.parametrize("first_host", [None, "n2"])
def test_a_checkout_with_its_own_data_gets_one_warning_about_the_earlier_data(
    world, first_host, is_removed
):
    if first_host:
        world.host_project(first_host)
    [(path, node_id)] = mounts(world.deploy(service("'./data:/d'")))["web"]
    if is_removed:
        world.remove_stack()
    world.other_checkout()
    world.host_project("n3", "data")
    own, again = str(world.project / "data"), world.plan(service("'./data:/d'"))
    if first_host or is_removed:
        assert again.directories == {Directory("n3", own, "./data")}
        assert warnings(again) == [
            f"./data: the earlier data in {path} on {node_id} is not used; if you need it, stop "
            f"the services, copy it to {own} on their node, and then accept this"
        ]
    else:
        assert (mounts(again), warnings(again)) == ({"web": [(STABLE, node_id)]}, [])


def test_a_directory_that_was_deleted_after_a_removal_is_named_once(world):
    path = world.leave_data_in_project()
    del world.paths["n2"][path]
    again = world.deploy(service("'./data:/d'"))
    [warning] = warnings(again)
    assert warning.startswith(f"./data starts empty, because {path} on n2 no longer exists")
    assert [one.path for one in again.directories] == [STABLE]


def test_data_that_was_left_on_an_excluded_or_silent_node_is_not_replaced_silently(world):
    path = world.leave_data_in_project()
    with pytest.raises(InvalidInput, match="is on n2, where the constraints of shop_web"):
        world.plan(service("'./data:/d'", on("n1")))
    del world.paths["n2"]
    world.host_project("n1")
    world.paths["n1"][str(world.project / "data")] = EMPTY
    with pytest.raises(WrongState, match="no response from n2"):
        world.plan(service("'./data:/d'"))
    [warning] = warnings(world.plan(service("'./data:/d'", on("n1"))))
    assert f"the earlier data in {path} on n2 is not used" in warning


def test_an_absolute_path_that_is_created_again_on_another_node_gets_a_warning(world):
    world.deploy(service("'/srv/data:/d'", on("n1")))
    world.remove_stack()
    [warning] = warnings(world.plan(service("'/srv/data:/d'", on("n2"))))
    assert "the earlier data in /srv/data on n1 is not used" in warning


def test_a_directory_without_a_known_relative_path_is_named_but_not_used(world):
    for path in ("/old/data", "/old/logs"):
        world.paths["n2"][path] = PRESENT
    world.record([Directory("n2", path, path) for path in world.paths["n2"]])
    plan = world.plan(service("'./data:/d'"))
    [warning] = warnings(plan)
    assert list(created(plan)) == [STABLE]
    assert "the earlier data in /old/data on n2 is not used" in warning


def test_a_node_keeps_a_limited_number_of_records():
    one = node("n1")
    for index in range(RECORDS_MAX):
        one.bind_directories.add(stack=f"s{index}", path="/d")
    records = with_records(
        one, "shop", [Directory("n1", "/a", "./a"), Directory("n2", "/b", "./b")]
    )
    assert (len(records), records[0].stack, records[-1].path) == (RECORDS_MAX, "s1", "/a")


def test_services_agree_on_one_of_several_copies(world):
    world.paths["n1"][STABLE], world.paths["n2"][STABLE] = EMPTY, PRESENT
    world.paths["n3"][STABLE] = PRESENT
    plan = world.plan(service("'./data:/d'", name="a"), service("'./data:/d'", name="b"))
    assert mounts(plan)["a"] == mounts(plan)["b"] != [(STABLE, "n1")]
    assert any("other copies" in text for text in warnings(plan))


def test_data_moves_only_when_another_eligible_node_has_it(world):
    world.deploy(service("'./data:/d'", on("n1")))
    world.paths["n2"][STABLE] = EMPTY
    with pytest.raises(InvalidInput, match="is on n1, where the constraints of shop_web"):
        world.plan(service("'./data:/d'", on("n2")))
    del world.nodes["n1"], world.paths["n2"][STABLE]
    lost = world.plan(service("'./data:/d'"))
    assert (mounts(lost), lost.create) == ({"web": [(STABLE, "n1")]}, {})
    assert "is missing on n1" in warnings(lost)[0]
    world.paths["n2"][STABLE] = PRESENT
    assert mounts(world.plan(service("'./data:/d'"))) == {"web": [(STABLE, "n2")]}


@pytest.mark.parametrize("mount", ["'./data:/d'", "'./a.conf:/a:ro'", "'./a.conf:/a'"])
def test_a_stack_of_an_earlier_release_is_not_changed(world, mount):
    world.write("data/file")
    world.write("a.conf")
    world.host_project("n1", "data", "a.conf")
    spec = world.load(service(mount)).spec
    world.run(spec)
    plan = world.plan(service(mount))
    assert (plan.spec, plan.create) == (spec, {})
    assert "is missing on n2, n3" in warnings(plan)[0]


# --- project files


def test_a_file_and_a_read_only_directory_travel_with_their_modes(world):
    world.write("run.sh", "echo", 0o750)
    world.write("html/css/site.css", "body", 0o640)
    plan = world.plan(service("'./run.sh:/run.sh', './html:/www:ro'"))
    [container] = plan.spec.services[0].task.containers
    directory, file = plan.spec.secrets
    assert not container.mounts
    assert [(one.name, one.target, one.mode) for one in container.secrets] == [
        (directory.name, "/www", 0),
        (file.name, "/run.sh", 0o750),
    ]
    last = parse_directory(directory.entries[DIRECTORY_KEY]).entries[-1]
    assert (file.data, last.path, last.data, last.mode) == (b"echo", "css/site.css", b"body", 0o640)
    [warning] = warnings(plan)
    assert warning.startswith("./run.sh will travel with the stack and be mounted read-only")


def test_a_directory_gets_the_mount_points_that_it_lacks(world):
    world.write("app/index")
    plan = world.plan(service("'./app:/app:ro', '/app/var/cache', './app/logs:/app/logs'"))
    tree = parse_directory(plan.spec.secrets[0].entries[DIRECTORY_KEY])
    assert [one.path for one in tree.entries] == ["", "index", "logs", "var", "var/cache"]


def test_a_project_file_is_the_same_from_every_checkout_and_must_be_there(world):
    world.write("a.conf")
    first = world.deploy(service("'./a.conf:/a:ro'"))
    world.other_checkout()
    with pytest.raises(InvalidInput, match="this copy of the project does not have it"):
        world.plan(service("'./a.conf:/a:ro'"))
    world.write("a.conf")
    for name in world.nodes:
        world.host_project(name, "a.conf")
    assert world.plan(service("'./a.conf:/a:ro'")).spec == first.spec


@pytest.mark.parametrize(
    ("mount", "more", "is_project_host", "travels"),
    [
        ("'./a.conf:/a:ro'", on("n1"), True, False),
        ("'./a.conf:/a:ro'", "", True, True),
        ("'./a.conf:/a:ro'", "", False, False),
        ("'./a.conf:/a'", "", True, False),
        ("'./a.conf:/a'", GLOBAL, True, True),
        ("'./a.conf:/a'", on("n2"), True, True),
    ],
)
def test_a_file_that_one_node_has(world, mount, more, is_project_host, travels):
    world.write("a.conf")
    world.paths["n1"][str(world.project / "a.conf")] = PRESENT
    if is_project_host:
        world.host_project("n1")
    plan = world.plan(service(mount, more))
    assert (len(plan.spec.secrets), len(mounts(plan)["web"])) == (travels, not travels)
    assert not any("is missing" in text for text in warnings(plan))


@pytest.mark.parametrize(
    ("mount", "problem"),
    [
        ("'./big:/d'", "is larger than 16 MiB"),
        ("'./big:/d:ro'", "is larger than 16 MiB"),
        ("'./linked:/d:ro'", "contains out, which is a link that leaves the project"),
        ("'../outside:/d:ro'", "is outside the project's directory"),
    ],
)
def test_local_data_that_cannot_travel_is_refused_unless_a_node_has_it(world, mount, problem):
    for name in ("linked/file", "../outside/file"):
        world.write(name)
    world.write("big/file", "x" * (17 << 20))
    (world.project / "linked/out").symlink_to(world.root / "outside/file")
    with pytest.raises(InvalidInput, match=problem) as caught:
        world.plan(service(mount))
    assert "-cf - . | swarmpy volume restore shop_" in caught.value.remedy
    [source] = world.load(service(mount)).bind_sources
    world.paths["n2"][source.path] = PRESENT
    assert mounts(world.plan(service(mount))) == {"web": [(source.path, "n2")]}
