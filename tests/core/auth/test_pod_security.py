"""The controls of the Pod Security Standards, on native specs and on Kubernetes manifests."""

import json

import pytest

from swarmpy.core.auth.pod_security import (
    ENFORCE_LABEL,
    level_of,
    non_root_user,
    violations,
    volume_violations,
)
from swarmpy.core.scheduler.filters.base import TaskRequirements
from swarmpy.core.scheduler.filters.pipeline import NODE_FILTERS, applicable_filters, pass_all
from swarmpy.core.scheduler.node_info import NodeInfo
from swarmpy.errors import TaskRefused
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec, ServiceSpec, VolumeSpec
from tests.support import builders

CONFINED = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
NON_ROOT = {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}


def pod_violations(level, pod=None, context=None, **container):
    """Check a pod that meets restricted unless the arguments change that."""
    container |= {"name": "c", "image": "x", "securityContext": CONFINED | (context or {})}
    spec = {"securityContext": NON_ROOT, "containers": [container], **(pod or {})}
    text = json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec})
    request = load_objects([("pod", text)]).builder.request()
    [stack] = request.stacks
    return violations(stack.services[0], level, request.networks, stack.volumes)


def mounted(**source):
    mounts = [{"name": "v", "mountPath": "/v"}]
    return {"pod": {"volumes": [{"name": "v", **source}]}, "volumeMounts": mounts}


@pytest.mark.parametrize(
    "change",
    [
        {},
        {"context": {"runAsUser": 1000}},
        {"context": {"runAsGroup": 3000}},
        {"context": {"runAsNonRoot": True}, "pod": {"securityContext": {"fsGroup": 0}}},
        {"context": {"privileged": False, "procMount": "Default"}},
        {"context": {"capabilities": {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]}}},
        {"context": {"seccompProfile": {"type": "Localhost", "localhostProfile": "p.json"}}},
        {"context": {"appArmorProfile": {"type": "Localhost", "localhostProfile": "k8s-deny"}}},
        {"context": {"seLinuxOptions": {"type": "container_t", "level": "s0:c123,c456"}}},
        {"pod": {"securityContext": NON_ROOT | {"sysctls": [{"name": "net.ipv4.tcp_syncookies", "value": "1"}]}}},  # noqa: E501
        {"ports": [{"containerPort": 80, "hostPort": 0}]},
        {"resources": {"limits": {"nvidia.com/gpu": 1}}},
        {"readinessProbe": {"httpGet": {"port": 80}}},
        mounted(emptyDir={"medium": "Memory"}),
        mounted(secret={"secretName": "s"}),
        mounted(persistentVolumeClaim={"claimName": "c"}),
    ],
    ids=str,
)  # fmt: skip
def test_a_pod_that_meets_restricted_in_kubernetes_is_accepted(change):
    assert pod_violations("restricted", **change) == []


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({"context": {"privileged": True}}, "privileged"),
        ({"pod": {"hostNetwork": True}}, "host network"),
        ({"pod": {"hostPID": True}}, "host pid namespace"),
        ({"pod": {"hostIPC": True}}, "host ipc namespace"),
        ({"context": {"capabilities": {"add": ["SYS_ADMIN"]}}}, "added capability SYS_ADMIN"),
        ({"context": {"seccompProfile": {"type": "Unconfined"}}}, "seccomp=unconfined"),
        ({"context": {"appArmorProfile": {"type": "Unconfined"}}}, "apparmor=unconfined"),
        ({"context": {"seLinuxOptions": {"type": "spc_t"}}}, "label=type:spc_t"),
        ({"pod": {"securityContext": {"sysctls": [{"name": "kernel.sem"}]}}}, "sysctl kernel.sem"),
        ({"ports": [{"containerPort": 80, "hostPort": 81}]}, "host port 81"),
        ({"livenessProbe": {"httpGet": {"port": 1, "host": "192.0.2.1"}}}, "host in liveness"),
        (mounted(hostPath={"path": "/etc"}), "host path /etc"),
        (
            {"pod": {"initContainers": [{"name": "i", "image": "x", "securityContext": {"privileged": True}}]}},  # noqa: E501
            "container 'i': privileged",
        ),
    ],
    ids=str,
)  # fmt: skip
def test_baseline_refuses(change, text):
    assert text in "; ".join(pod_violations("baseline", **change))
    assert text in "; ".join(pod_violations("restricted", **change))
    assert pod_violations("privileged", **change) == []


@pytest.mark.parametrize(
    ("context", "text"),
    [
        ({"allowPrivilegeEscalation": True}, "allowPrivilegeEscalation=false"),
        ({"capabilities": {}}, "must drop ALL"),
        ({"capabilities": {"drop": ["ALL"], "add": ["CHOWN"]}}, "added capability CHOWN"),
        ({"runAsNonRoot": False}, "runAsNonRoot=true"),
        ({"runAsUser": 0}, "runAsNonRoot=true"),
    ],
    ids=str,
)
def test_only_restricted_refuses(context, text):
    [found] = pod_violations("restricted", context=context)
    assert text in found
    assert pod_violations("baseline", context=context) == []


@pytest.mark.parametrize(
    "container",
    [
        {"devices": ["/dev/sda"]},
        {"cap_add": ["all"]},
        {"cap_add": ["cap_net_admin"]},
        {"log_driver": "syslog"},
        {"post_start": {"privileged": True}},
        {"pre_stop": {"privileged": True}},
        {"host": {"device_rules": ["b 8:* rmw"]}},
        {"host": {"uts": "host"}},
        {"host": {"user_namespace": "host"}},
        {"host": {"cgroup": "host"}},
        {"host": {"cgroup_parent": "/"}},
        {"host": {"annotations": {"org.systemd.property.Delegate": "true"}}},
        {"host": {"security_options": ["seccomp:unconfined"]}},
        {"host": {"security_options": ['seccomp={"defaultAction":"SCMP_ACT_ALLOW"}']}},
        {"host": {"security_options": ["systempaths=unconfined"]}},
        {"host": {"security_options": ["label:disable"]}},
    ],
    ids=str,
)
def test_baseline_refuses_native_options_that_break_isolation(container):
    assert len(violations(ServiceSpec(task={"containers": [container]}), "baseline")) == 1


@pytest.mark.parametrize("user", ["", "root", "nobody", "0", "00:5", "4294967296"])
def test_restricted_needs_a_numeric_user_other_than_root(user):
    [found] = violations(ServiceSpec(task={"containers": [{"user": user}]}), "restricted")
    assert "numeric user" in found


@pytest.mark.parametrize(("user", "is_refused"), [("root", True), ("0", True), ("5", False)])
def test_restricted_applies_to_the_user_of_a_hook(user, is_refused):
    container = {"user": "5", "pre_stop": {"user": user}}
    [found] = violations(ServiceSpec(task={"containers": [container]}), "restricted")
    assert ("user of a hook" in found) is is_refused


@pytest.mark.parametrize(
    ("driver", "options", "refused"),
    [
        ("", {}, False),
        ("", {"type": "nfs", "o": "addr=192.0.2.1", "device": ":/share"}, False),
        ("local", {"type": "tmpfs", "device": "tmpfs"}, False),
        ("plugin", {"size": "1G"}, False),
        ("", {"type": "none", "o": "bind", "device": "/"}, True),
        ("local", {"type": "nfs", "o": "addr=192.0.2.1,rbind", "device": "/"}, True),
        ("", {"type": "ext4", "device": "/dev/sda1"}, True),
        ("", {"type": "overlay", "o": "lowerdir=/etc", "device": "overlay"}, True),
        ("plugin", {"mountpoint": "/etc"}, True),
    ],
)
def test_driver_options_may_not_mount_the_host(driver, options, refused):
    spec = VolumeSpec(name="v", driver=driver, options=options)
    assert bool(volume_violations(spec, "baseline")) is refused


def test_an_invalid_stored_label_counts_as_restricted():
    assert level_of({ENFORCE_LABEL: "Baseline"}, ENFORCE_LABEL) == "restricted"


def test_the_user_comes_from_the_image_and_is_not_root():
    assert non_root_user(ContainerSpec(), "101:101") == "101:101"
    assert non_root_user(ContainerSpec(user="0:3000"), "101:101") == "101:3000"
    for image_user in ("", "0", "nginx"):
        with pytest.raises(TaskRefused, match="must run as non-root"):
            non_root_user(ContainerSpec(user="0:3000"), image_user)


@pytest.mark.parametrize(
    ("level", "engine", "fits"),
    [
        ("", "process", True),
        ("baseline", "process", False),
        ("restricted", "process", False),
        ("restricted", "docker 28", True),
    ],
)
def test_a_task_is_placed_only_on_nodes_that_enforce_its_level(level, engine, fits):
    node = builders.node("n")
    node.description.engine = engine
    need = TaskRequirements.of(Task(pod_security=level))
    assert pass_all(applicable_filters(NODE_FILTERS, need), need, NodeInfo(node)) is fits
