"""Every field that reaches the node has an admission rule, or a reason that is about the node.

test_field_rules.py requires every field to be listed. These tests check the listing itself.
"""

import re

import pytest
from google.protobuf.descriptor import FieldDescriptor

from swarmpy.core.auth.pod_security import BASELINE, RESTRICTED, host_features, violations
from swarmpy.errors import PermissionDenied
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.control_pb2 import DESCRIPTOR, ApplyObjectsRequest
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec, NetworkSpec, ServiceSpec, VolumeSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, MOUNT_TYPE_TMPFS, MOUNT_TYPE_VOLUME
from swarmpy.runtime.docker.config import plan_container
from tests.manager.auth.exempt import EXEMPT, PLAIN, POD_SECURITY
from tests.manager.auth.test_pod_security import CONFINED, label
from tests.manager.auth.test_references import workload
from tests.manager.tenants import tenants

HOST_WORD = re.compile(
    r"(^|_)(port|publish(ed)?|devices?|path|dir|host|hostname|address|namespace|disk|url|socket"
    r"|subnet|node|driver|domain)(s|es)?(_|$)"
)
NOT_ON_THE_HOST = {
    "ContainerSpec.working_dir",
    "ContainerSpec.termination_message_path",
    "DeploymentOrigin.path",
    "ExecRequest.working_dir",
}
SAMPLES = {FieldDescriptor.CPPTYPE_STRING: "/x", FieldDescriptor.CPPTYPE_BOOL: True}


def listed(reason):
    return {f"{kind}.{name}" for kind, names in EXEMPT[reason].items() for name in names.split()}


def is_value(field):
    return field.message_type is None or field.message_type.GetOptions().map_entry


def variants(descriptor):
    """Yield ("Message.field", settings without it, settings with it) for every value below."""
    for field in descriptor.fields:
        name = f"{descriptor.name}.{field.name}"
        wrap = (lambda value: [value]) if field.is_repeated else (lambda value: value)
        if field.message_type is None:
            yield name, {}, {field.name: wrap(SAMPLES.get(field.cpp_type, 1))}
        elif is_value(field):
            value = SAMPLES.get(field.message_type.fields_by_name["value"].cpp_type, 1)
            yield name, {}, {field.name: {"x": value}}
        else:
            kinds = (MOUNT_TYPE_BIND, MOUNT_TYPE_TMPFS, MOUNT_TYPE_VOLUME)
            bases = [{"type": kind} for kind in kinds] if field.name == "mounts" else [{}]
            for inner, *pair in variants(field.message_type):
                for base in bases:
                    yield inner, *({field.name: wrap(base | one)} for one in pair)


def host_config(container):
    task = Task(spec={"containers": [container]})
    return plan_container(task, {}, [], "n1", "127.0.0.1").body["HostConfig"]


def test_no_field_that_changes_the_engines_host_config_counts_as_plain():
    reaching = {
        name
        for name, without, with_it in variants(ContainerSpec.DESCRIPTOR)
        if host_config(without) != host_config(with_it)
    }
    assert {"DeviceRequest.device_ids", "Mount.propagation", "Resources.pids"} <= reaching
    assert reaching & listed(PLAIN) == set(), "give it a rule, or a reason of its own in exempt.py"


def test_no_port_device_path_or_address_counts_as_plain():
    fields = {name: DESCRIPTOR.pool.FindFieldByName(f"swarmpy.v1.{name}") for name in listed(PLAIN)}
    found = {name for name, one in fields.items() if is_value(one) and HOST_WORD.search(one.name)}
    scheduling = {
        "VolumeSpec.per_node",
        "Placement.max_replicas_per_node",
        "ServiceSpec.wait_for_node_s",
    }
    assert found - scheduling == NOT_ON_THE_HOST


def bind(**options):
    source = "/var/lib/swarmpy-projects/a/data"
    return {"mounts": [{"type": MOUNT_TYPE_BIND, "source": source, **options}]}


VIOLATIONS = {
    "ContainerSpec.user": {"user": "0"},
    "ContainerSpec.run_as_non_root": {"user": "", "run_as_non_root": False},
    "ContainerSpec.cap_add": {"cap_add": ["SYS_ADMIN"]},
    "ContainerSpec.cap_drop": {"cap_drop": []},
    "ContainerSpec.devices": {"devices": ["/dev/sda"]},
    "ContainerSpec.log_driver": {"log_driver": "syslog"},
    "Mount.propagation": bind(propagation="rshared"),
    "Mount.create": bind(create=True),
    "Mount.sub_path": bind(sub_path="data"),
    "Hook.user": {"post_start": {"user": "0"}},
    "Hook.privileged": {"pre_stop": {"privileged": True}},
    "HttpAction.host": {"liveness_probe": {"http_get": {"host": "node.test"}}},
    **{
        f"HostOptions.{name}": {"host": CONFINED["host"] | {name: value}}
        for name, value in {
            **dict.fromkeys(("ipc", "pid", "uts", "user_namespace", "cgroup"), "host"),
            "privileged": True,
            "security_options": ["no-new-privileges", "seccomp=unconfined"],
            "sysctls": {"kernel.sem": "1"},
            "cgroup_parent": "/",
            "device_rules": ["a *:* rwm"],
            "annotations": {"a": "b"},
        }.items()
    },
}


def test_pod_security_refuses_a_value_of_every_field_that_is_left_to_it():
    def check(container, networks=(), volumes=()):
        spec = ServiceSpec(task={"containers": [CONFINED | container]})
        return violations(spec, RESTRICTED, networks, volumes, root="/var/lib/swarmpy-projects/a")

    assert check(bind()) == []
    found = {name: check(container) for name, container in VIOLATIONS.items()}
    found["NetworkSpec.driver"] = check({}, [NetworkSpec(driver="host")])
    found["VolumeSpec.driver"] = check({}, [], [VolumeSpec(driver="x", options={"size": "/"})])
    found["VolumeSpec.options"] = check({}, [], [VolumeSpec(options={"o": "bind"})])
    assert {name for name, texts in found.items() if texts} == listed(POD_SECURITY)


def request(driver, *ids):
    fields = {"device_ids": ids} if ids else {"count": 1}
    return {"device_requests": [{"driver": driver, "capabilities": ["gpu"], **fields}]}


@pytest.mark.parametrize(
    ("container", "names"),
    [
        (request(""), []),
        (request("nvidia", "0", "MIG-GPU-8932f937/1/0"), []),
        (request("cdi", "nvidia.com/gpu=all", "amd.com/gpu=0"), []),
        (request("cdi", "nvidia.com/gpu=0", "vendor.test/disk=all"), ["vendor.test/disk"]),
        (request("cdi", "management.nvidia.com/gpu=all"), ["management.nvidia.com/gpu"]),
        (request("nvidia", "0,vendor.test/disk=all"), ["vendor.test/disk"]),
        (request("fpga"), ["fpga"]),
        ({"host": {"runtime": "nvidia", "oom_score": 500}}, []),
        ({"host": {"runtime": "io.containerd.other.v1"}}, ["io.containerd.other.v1"]),
        ({"host": {"oom_score": -1, "no_oom_kill": True}}, ["oom_score_adj", "oom_kill_disable"]),
        ({"host": {"realtime_us": 1}}, ["cpu_rt_runtime"]),
        ({"host": {"ulimits": [{"name": "rtprio", "hard": 99}]}}, ["ulimits"]),
        ({"host": {"ulimits": [{"name": "memlock", "soft": -1, "hard": -1}]}}, []),
    ],
    ids=str,
)
def test_features_that_need_a_permission_under_baseline(container, names):
    assert [name for _, name in host_features(ContainerSpec(**container))] == names


async def test_a_cdi_kind_needs_a_grant_unless_the_workload_already_has_it():
    def compose(device):
        text = f"services: {{app: {{image: hello, devices: [{device!r}]}}}}"
        return load_stack_text(text, name="a", deployed={}).spec

    disk = request("cdi", "vendor.test/disk=all")
    async with tenants() as swarm:
        await swarm.admin.apply_objects(workload(**disk))
        await label(swarm, BASELINE)
        await swarm.ed.apply_objects(workload(image="hello:2", **disk))
        await swarm.ed.deploy(compose("nvidia.com/gpu=all"))
        with pytest.raises(PermissionDenied, match=r"use devices 'vendor\.test/disk'"):
            await swarm.ed.deploy(compose("vendor.test/disk=all"))
        rule = {"verbs": ["use"], "groups": ["*"], "resources": ["devices"]}
        role = {"name": "disk", "rules": [rule | {"names": ["vendor.test/disk"]}]}
        await swarm.admin.apply_objects(ApplyObjectsRequest(roles=[role]))
        await swarm.bind("disk", "a")
        await swarm.ed.deploy(compose("vendor.test/disk=all"))
        with pytest.raises(PermissionDenied, match=r"use devices 'vendor\.test/net'"):
            await swarm.ed.deploy(compose("vendor.test/net=all"))
