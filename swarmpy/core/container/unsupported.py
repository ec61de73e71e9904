"""The fields of a task spec that each runtime ignores, and the warnings about them.

They are not refused, because one file may be deployed to nodes of both runtimes.
tests/fields/test_runtimes.py checks these lists against what the runtimes do.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from swarmpy.core.model.events import node_name
from swarmpy.core.model.fields import set_fields
from swarmpy.core.model.pod import all_containers
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, MOUNT_TYPE_TMPFS

NODES_SHOWN = 3


@dataclass(frozen=True, slots=True)
class Unsupported:
    """What one runtime ignores. The path of a message stands for all of its fields."""

    runtime: str
    """The first word of `NodeDescription.engine`."""
    remedy: str
    task: frozenset[str] = frozenset()
    container: frozenset[str] = frozenset()
    further_containers: frozenset[str] = frozenset()
    """Ignored in all containers of a pod except the first."""
    on_host_network: frozenset[str] = frozenset()
    """Container fields that are ignored on the host network. Only the task's start warns."""
    mount_types: Mapping[int, str] = field(default_factory=dict)

    @property
    def warning_prefix(self) -> str:
        """The start of the warning of a task."""
        return f"the {self.runtime} runtime ignores "

    def fields_in(self, spec: TaskSpec, *, on_host_network: bool = False) -> list[str]:
        """Return the ignored fields that a spec sets, sorted."""
        found = set(self.task.intersection(set_fields(spec))) if self.task else set()
        for container in all_containers(spec):
            ignored = self.container | self.on_host_network if on_host_network else self.container
            if container.name != spec.containers[0].name:
                ignored |= self.further_containers
            if ignored:
                found |= ignored.intersection(set_fields(container))
            found.update(self.mount_types.get(mount.type, "") for mount in container.mounts)
        return sorted(found - {""})

    def task_warnings(self, spec: TaskSpec, *, on_host_network: bool = False) -> tuple[str, ...]:
        """Return the warning for a task that starts on this runtime, if it needs one."""
        ignored = ", ".join(self.fields_in(spec, on_host_network=on_host_network))
        return (self.warning_prefix + ignored,) if ignored else ()

    def warning_for(self, spec: TaskSpec, nodes: Sequence[Node]) -> str:
        """Return the warning for a spec with ignored fields that could run on `nodes`."""
        names = sorted(node_name(node, node.id) for node in nodes)
        where = ("node " if len(names) == 1 else "nodes ") + ", ".join(names[:NODES_SHOWN])
        if len(names) > NODES_SHOWN:
            where += f" and {len(names) - NODES_SHOWN} more"
        ignored = ", ".join(self.fields_in(spec))
        return f"the {self.runtime} runtime on {where} ignores {ignored}; {self.remedy}"


DOCKER = Unsupported(
    runtime="docker",
    remedy="set this on the pod's first container",
    further_containers=frozenset({"hostname", "host.no_network"}),
    on_host_network=frozenset({"hostname", "host.domain"}),
)
PROCESS = Unsupported(
    runtime="process",
    remedy="to apply this, run the tasks on nodes with a Docker Engine",
    task=frozenset(
        {"networks.address", "pod.fs_group", "pod.fs_group_on_root_mismatch", "pod.pull_secrets"}
    ),
    container=frozenset(
        {
            "cap_add", "cap_drop", "device_requests", "devices", "dns", "extra_hosts", "init",
            "log_driver", "log_options", "read_only", "stdin_once", "stdin_open", "tty",
            "mounts.in_memory", "mounts.read_only", "mounts.tmpfs_bytes", "mounts.tmpfs_mode",
            "host.annotations", "host.block_io", "host.cgroup", "host.cgroup_parent",
            "host.cpu_shares", "host.cpus", "host.device_rules", "host.domain", "host.groups",
            "host.ipc", "host.no_network", "host.no_oom_kill", "host.oom_score", "host.pid",
            "host.privileged", "host.realtime_period_us", "host.realtime_us", "host.runtime",
            "host.security_options", "host.shm_bytes", "host.storage_options", "host.swap_bytes",
            "host.swappiness", "host.sysctls", "host.ulimits", "host.umask", "host.user_namespace",
            "host.uts",
            "post_start.privileged", "post_start.user", "pre_stop.privileged", "pre_stop.user",
            "termination_message_from_log", "termination_message_path",
        }
    ),
    mount_types={MOUNT_TYPE_BIND: "bind mounts", MOUNT_TYPE_TMPFS: "tmpfs mounts"},
)  # fmt: skip
RUNTIMES = (DOCKER, PROCESS)


def runtime_of(node: Node) -> str:
    return node.description.engine.partition(" ")[0]
