"""What a mount holds, what must stay together, and which copies may be deleted."""

import pytest

from swarmpy.core.storage.model import (
    Location,
    classify,
    data_group,
    keeps_data_on_node,
    may_delete,
    overlaps,
)
from swarmpy.core.storage.writers import conflicting_source
from swarmpy.core.validation.update import _exclusive_use
from swarmpy.pb.binds_pb2 import PATH_STATE_EMPTY, PATH_STATE_MISSING, PATH_STATE_PRESENT
from swarmpy.pb.objects_pb2 import Node, Task, Volume
from swarmpy.pb.specs_pb2 import (
    DATA_POLICY_DISPOSABLE,
    DATA_POLICY_LOCAL,
    DATA_POLICY_SHARED,
    ServiceSpec,
    VolumeSpec,
)
from swarmpy.pb.storage_pb2 import DataFacts
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_BIND,
    MOUNT_TYPE_TMPFS,
    NODE_STATE_DOWN,
    NODE_STATE_READY,
    Mount,
)

NODE, SHARED, NOWHERE = Location


def path(source):
    return Mount(type=MOUNT_TYPE_BIND, source=source, target="/data")


@pytest.mark.parametrize(
    ("location", "sources"),
    [
        (NODE, "/srv/db /mnt /home/me/data /etc/letsencrypt /var/log/app /tmp/x /var/lib/mysql"),
        (NODE, "/devices /running /usr/share/nginx /var/lib/docker/volumes/a/_data"),
        (NOWHERE, "/ /etc /tmp /var/log /var/log/ /dev/dri /run/udev /etc/localtime /lib/modules"),
        (NOWHERE, "/var/run/docker.sock /srv/php.sock /var/lib/docker/containers"),
    ],
)
def test_system_paths_and_sockets_are_not_data(location, sources):
    assert {one for one in sources.split() if classify(path(one)).location is not location} == set()


@pytest.mark.parametrize(
    ("spec", "location", "key"),
    [
        ({}, NODE, "data"),
        ({"options": {"size": "1g"}}, NODE, "data"),
        ({"options": {"type": "ext4", "device": "/dev/sdb1"}}, NODE, "data"),
        ({"options": {"type": "none", "o": "rw, rbind", "device": "/srv/db/"}}, NODE, "/srv/db"),
        ({"options": {"type": "nfs4", "device": ":/x"}}, SHARED, "data"),
        ({"options": {"type": "fuse.glusterfs", "device": "a:/x"}}, SHARED, "data"),
        ({"driver": "rexray"}, SHARED, "data"),
        ({"options": {"type": "tmpfs", "device": "tmpfs"}}, NOWHERE, "data"),
    ],
)
def test_driver_options_count_by_what_they_mean(spec, location, key):
    data = classify(Mount(source="data"), declared=VolumeSpec(**spec))
    assert (data.location, data.key) == (location, key)


SHARE = DataFacts(state=PATH_STATE_PRESENT, shared=True)
DISK, OTHER_DISK = (DataFacts(state=PATH_STATE_PRESENT, fingerprint=one) for one in "ab")
MOUNT_POINT = DataFacts(state=PATH_STATE_EMPTY, fingerprint="c")
MISSING = DataFacts(state=PATH_STATE_MISSING)
FACTS = {
    "no answer": ([], NODE),
    "separate disks": ([DISK, OTHER_DISK], NODE),
    "one node has it": ([DISK, MISSING], NODE),
    "nodes on one host": ([DISK, DISK], SHARED),
    "a share": ([SHARE, SHARE, MISSING], SHARED),
    "a share and its server": ([SHARE, DISK], SHARED),
    "a share and two disks": ([SHARE, DISK, OTHER_DISK], NODE),
    "a share that one node has not mounted": ([SHARE, MOUNT_POINT], NODE),
    "a new directory on a share": ([DataFacts(state=PATH_STATE_MISSING, shared=True)], SHARED),
    "a device": ([DataFacts(state=PATH_STATE_PRESENT, special=True), MISSING], NOWHERE),
}


@pytest.mark.parametrize(("facts", "location"), FACTS.values(), ids=FACTS)
def test_the_nodes_decide_unless_the_file_does(facts, location):
    assert classify(path("/srv/db"), facts=facts).location is location
    policies = (DATA_POLICY_LOCAL, DATA_POLICY_SHARED, DATA_POLICY_DISPOSABLE)
    assert [classify(path("/srv/db"), one, facts=facts).location for one in policies] == [*Location]


def test_a_tmpfs_is_never_data():
    assert not classify(Mount(type=MOUNT_TYPE_TMPFS), DATA_POLICY_LOCAL).is_written


def test_paths_overlap_with_their_parents_and_children_only():
    others = ["/srv", "/srv/db/", "/srv/db/wal", "/srv/db2", "db"]
    assert [one for one in others if overlaps("/srv/db", one)] == others[:3]


def test_a_group_follows_shared_data_transitively():
    mounts = {"db": ["a"], "backup": ["a", "b"], "upload": ["b", "c"], "other": ["d"]}
    group = data_group(
        ["a"], lambda key: ((name, name) for name in mounts if key in mounts[name]), mounts.get
    )
    assert group == (["a", "b", "c"], ["db", "backup", "upload"])


@pytest.mark.parametrize(
    ("owner", "fields", "expected"),
    [
        (NODE_STATE_READY, {}, True),
        (NODE_STATE_READY, {"missing": "was removed"}, False),
        (NODE_STATE_DOWN, {}, False),
        (NODE_STATE_DOWN, {"removing": True}, True),
    ],
)
def test_a_copy_stays_while_it_may_be_all_that_is_left(owner, fields, expected):
    nodes = {"n1": Node(status={"state": owner}), "n2": Node(status={"state": NODE_STATE_READY})}
    assert may_delete(Volume(node_ids=["n1"], **fields), "n2", nodes.get) is expected


@pytest.mark.parametrize(
    ("source", "policy", "is_data", "is_local"),
    [
        ("/srv/db", 0, True, True),
        ("/srv/db", DATA_POLICY_SHARED, True, False),
        ("/srv/db", DATA_POLICY_DISPOSABLE, False, False),
        ("/etc/localtime", 0, False, False),
        ("/var/run/docker.sock", 0, False, False),
        ("/var/log", DATA_POLICY_LOCAL, True, True),
    ],
)
def test_canaries_evictions_and_starts_agree_on_what_is_data(source, policy, is_data, is_local):
    spec = ServiceSpec(replicated={})
    spec.task.containers.add(mounts=[path(source)], data={"/data": policy})
    task, other = Task(id="a", spec=spec.task), Task(id="b", spec=spec.task)
    assert bool(_exclusive_use(spec)[0]) == is_data
    assert bool(conflicting_source(task, other)) == is_data
    assert keeps_data_on_node(task) == is_local
