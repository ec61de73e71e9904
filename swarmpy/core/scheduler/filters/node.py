"""Node filters: conditions on a node's own attributes, which placing a task does not change."""

import shlex
from collections.abc import Iterable

from swarmpy.core.cluster.capabilities import UMASK, has_capability
from swarmpy.core.container.platforms import has_engine, has_engine_before, platform_name
from swarmpy.core.model.events import start_hint
from swarmpy.core.model.node import (
    is_closed_for_reboot,
    is_drained,
    is_ready,
    is_schedulable,
    task_obstacle,
)
from swarmpy.core.scheduler.constraint import NODE_LABEL, Constraint, find_value, matches, parse
from swarmpy.core.scheduler.filters.base import Filter, TaskRequirements, platform_key
from swarmpy.core.scheduler.node_info import NodeInfo
from swarmpy.core.scheduler.taint import blocking_taints, format_taint
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import AVAILABILITY_PAUSE, NODE_STATE_DOWN


class Plugins(Filter):
    """The engine has the task's log and volume drivers, or does not report its plugins."""

    name = "plugins"

    def applies(self, requirements: TaskRequirements) -> bool:
        return bool(requirements.plugins)

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return not _missing(requirements, info)

    def describe(self, requirements: TaskRequirements) -> str:
        return _plugin_names(requirements.plugins)

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        missing = _missing(requirements, info)
        return f"needs {self.describe(requirements)}; " + (
            f"its engine has no {_plugin_names(missing)}" if missing else "its engine has it"
        )

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        return (
            f"install {_plugin_names(_missing(requirements, info))} on {info.name}, "
            "or choose another driver"
        )


def _missing(requirements: TaskRequirements, info: NodeInfo) -> frozenset[str]:
    actual = info.node.description.plugins
    return requirements.plugins.difference(actual) if actual else frozenset()


def _plugin_names(plugins: Iterable[str]) -> str:
    """Return "log driver journald and volume driver nfs"."""
    return " and ".join(name.replace("/", " driver ", 1) for name in sorted(plugins))


class Ready(Filter):
    """The node's agent has a session, its engine responds, and the node is active."""

    name = "ready"

    def applies(self, requirements: TaskRequirements) -> bool:
        return True

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return is_schedulable(info.node)

    def describe(self, requirements: TaskRequirements) -> str:
        return "a node that is ready and active"

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        node = info.node
        if node.status.state == NODE_STATE_DOWN:
            return f"is down: {node.status.message or 'its heartbeats have stopped'}"
        if not is_ready(node):
            return "has not connected since the current leader was elected"
        if obstacle := task_obstacle(node):
            return f"is unavailable: {obstacle.cause}"
        return _availability(node)

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        if info.node.status.engine_silence:
            return start_hint(info.node, info.id)
        if not is_ready(info.node):
            return f"restart {info.name}"
        if obstacle := task_obstacle(info.node):
            return obstacle.remedy
        if info.node.in_maintenance or is_closed_for_reboot(info.node):
            return f"swarmpy node maintenance --clear {info.name}"
        return f"swarmpy node update --availability active {info.name}"


class Nominations(Filter):
    """No higher-priority task is nominated for the node."""

    name = "priority"

    def applies(self, requirements: TaskRequirements) -> bool:
        return True

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return not info.nominated or not _nominated_services(requirements, info)

    def describe(self, requirements: TaskRequirements) -> str:
        return "a node that is not reserved for higher-priority tasks"

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        names = _nominated_services(requirements, info)
        if not names:
            return "is not reserved for a higher-priority task"
        return (
            f"is reserved for {' and '.join(names)}, with a priority above {requirements.priority}"
        )

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        return (
            f"wait until {' and '.join(_nominated_services(requirements, info))} "
            "is scheduled, or raise the priority"
        )


def _availability(node: Node) -> str:
    if node.spec.availability == AVAILABILITY_PAUSE:
        return "is paused: it keeps its tasks and accepts no new ones"
    if node.in_maintenance:
        return "is in maintenance: it is drained until the window ends"
    if is_drained(node):
        return "is drained: its tasks are moved to other nodes"
    return "is being rebooted" if is_closed_for_reboot(node) else "is ready and active"


def _nominated_services(requirements: TaskRequirements, info: NodeInfo) -> list[str]:
    """Return the services with a higher-priority task that is nominated for the node."""
    return sorted(
        {name for priority, name in info.nominated.values() if priority > requirements.priority}
    )


class Constraints(Filter):
    """The node meets the service's placement constraints."""

    name = "constraint"

    def applies(self, requirements: TaskRequirements) -> bool:
        return bool(requirements.constraints)

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return matches(requirements.constraints, info.node)

    def describe(self, requirements: TaskRequirements) -> str:
        return " and ".join(requirements.constraints)

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        return "; ".join(
            f"needs {constraint}; "
            + ", ".join(
                f"{part.key} is {_format_value(find_value(part.key, info.node))}"
                for part in (constraint, *constraint.alternatives)
            )
            for constraint in map(parse, requirements.constraints)
        )

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        unmet = [
            constraint
            for constraint in map(parse, requirements.constraints)
            if not constraint.holds(info.node)
        ]
        edits = [edit for constraint in unmet if (edit := _label_edit(constraint))]
        steps = [
            f"drop the constraint {constraint}"
            for constraint in unmet
            if not _label_edit(constraint)
        ]
        if edits:
            steps.insert(0, f"swarmpy node update {' '.join(edits)} {info.name}")
        return " and ".join(steps)


class Taints(Filter):
    """The task tolerates every taint that blocks scheduling on the node."""

    name = "taint"

    def applies(self, requirements: TaskRequirements) -> bool:
        return True

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return not blocking_taints(requirements.tolerated, info.node)

    def describe(self, requirements: TaskRequirements) -> str:
        return "a node without untolerated taints"

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        blocking = blocking_taints(requirements.tolerated, info.node)
        if blocking:
            return f"does not tolerate {' and '.join(map(format_taint, blocking))}"
        taints = info.node.spec.taints
        return f"tolerates {' and '.join(map(format_taint, taints))}" if taints else "has no taints"

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        taints = blocking_taints(requirements.tolerated, info.node)
        flags = " ".join(
            f"--taint-rm {key}" for key in dict.fromkeys(taint.key for taint in taints)
        )
        return f"swarmpy node update {flags} {info.name}, or add a toleration to the service"


class Platforms(Filter):
    """The node has one of the platforms that the task's placement lists."""

    name = "platform"

    def applies(self, requirements: TaskRequirements) -> bool:
        return bool(requirements.platforms)

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        actual = info.node.description.platform
        system, architecture = platform_key(actual.os, actual.architecture)
        return any(
            wanted_os in {"", system} and wanted_architecture in {"", architecture}
            for wanted_os, wanted_architecture in requirements.platforms
        )

    def describe(self, requirements: TaskRequirements) -> str:
        return "platform " + " or ".join(
            sorted(
                f"{system or 'any'}/{architecture or 'any'}"
                for system, architecture in requirements.platforms
            )
        )

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        actual = info.node.description.platform
        return (
            f"needs {self.describe(requirements)}; "
            f"it is {'/'.join(platform_key(actual.os, actual.architecture))}"
        )

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        return (
            f"add a node with {self.describe(requirements)}, or build the image for more platforms"
        )


class ImagePlatforms(Filter):
    """The registry has the images for the node's platform. The process runtime needs no image."""

    name = "image platform"

    def applies(self, requirements: TaskRequirements) -> bool:
        return bool(requirements.image_platforms)

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        actual = info.node.description.platform
        name = "/".join(platform_key(actual.os, actual.architecture))
        return name in requirements.image_platforms or not has_engine(info.node)

    def describe(self, requirements: TaskRequirements) -> str:
        return f"platform {' or '.join(requirements.image_platforms)} for its image"

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        actual = platform_name(info.node.description.platform)
        return f"needs {self.describe(requirements)}; it is {actual}"

    def remedy(self, _requirements: TaskRequirements, info: NodeInfo) -> str:
        return (
            f"use an image for {platform_name(info.node.description.platform)}; if the node "
            "emulates the image's platform, deploy with --resolve-image never"
        )


def _format_value(value: str | None) -> str:
    return "not set" if value is None else value or "empty"


def _label_edit(constraint: Constraint) -> str:
    """Return the `node update` flag that satisfies the constraint, or "" if no node label can."""
    label = constraint.key.removeprefix(NODE_LABEL)
    if label == constraint.key:
        return ""
    match constraint.operator:
        case "==" | "in":
            return f"--label {shlex.quote(f'{label}={constraint.values[0]}')}"
        case ">" | "<":
            step = 1 if constraint.operator == ">" else -1
            return f"--label {label}={float(constraint.values[0]) + step:g}"
        case "exists":
            return f"--label {label}=yes"
        case "=~":
            return f"--label {label}=VALUE"
        case _:
            return f"--label-rm {label}"


class Capabilities(Filter):
    """The node's version has the features that the task uses."""

    name = "capabilities"

    def applies(self, requirements: TaskRequirements) -> bool:
        return bool(requirements.capabilities)

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return all(has_capability(info.node, one) for one in requirements.capabilities)

    def describe(self, requirements: TaskRequirements) -> str:
        features = sorted(one.description for one in requirements.capabilities)
        return f"a version that can {' and '.join(features)}"

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        found = "it has one" if self.passes(requirements, info) else "it runs an older one"
        return f"needs {self.describe(requirements)}; {found}"

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        del requirements
        return f"upgrade {info.name}"


class UmaskEngine(Filter):
    """The node's engine can set the task's umask. An older one would ignore it."""

    name = "engine"

    def applies(self, requirements: TaskRequirements) -> bool:
        return UMASK in requirements.capabilities

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        del requirements
        return not has_engine_before(info.node, (29, 8))

    def describe(self, requirements: TaskRequirements) -> str:
        del requirements
        return "Docker Engine 29.8 or later for its umask"

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        return f"needs {self.describe(requirements)}; it has {info.node.description.engine}"

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        del requirements
        return (
            f"upgrade the engine of {info.name}, or set the umask in the command: "
            "sh -c 'umask 027 && exec PROGRAM'"
        )


class Snapshots(Filter):
    """The node can store the task's new volumes in btrfs, as their standby requires."""

    name = "btrfs"

    def applies(self, requirements: TaskRequirements) -> bool:
        return requirements.needs_snapshots

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return not info.node.description.snapshots_error

    def describe(self, requirements: TaskRequirements) -> str:
        return "btrfs for a volume with a standby"

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        found = info.node.description.snapshots_error or "it has that"
        return f"needs {self.describe(requirements)}; {found}"

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        return (
            f"make btrfs available on {info.name} ({info.node.description.snapshots_error}), "
            "or remove standby from the volume and deploy with --accept LessProtection"
        )
