"""Node filters: conditions on a node's own attributes, which placing a task does not change."""

from __future__ import annotations

import shlex
from collections.abc import Iterable

from swarmpy.core.model.node import is_drained, is_ready, takes_new_tasks
from swarmpy.core.scheduler.constraint import NODE_LABEL, Constraint, find_value, matches, parse
from swarmpy.core.scheduler.filters.base import Filter, Need, platform_key
from swarmpy.core.scheduler.node_info import NodeTally
from swarmpy.core.scheduler.taint import refusing, shown
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import AVAILABILITY_PAUSE, NODE_STATE_DOWN


class Plugins(Filter):
    """The engine has the task's log and volume drivers, or does not report its plugins."""

    name = "plugins"

    def asked(self, need: Need) -> bool:
        return bool(need.plugins)

    def passes(self, need: Need, on: NodeTally) -> bool:
        return not _missing(need, on)

    def wish(self, need: Need) -> str:
        return _plugin_names(need.plugins)

    def sentence(self, need: Need, on: NodeTally) -> str:
        missing = _missing(need, on)
        return f"needs {self.wish(need)}; " + (
            f"its engine has no {_plugin_names(missing)}" if missing else "its engine has it"
        )

    def help(self, need: Need, on: NodeTally) -> str:
        return f"install {_plugin_names(_missing(need, on))} on {on.name}, or choose another driver"


def _missing(need: Need, on: NodeTally) -> frozenset[str]:
    has = on.node.description.plugins
    return need.plugins.difference(has) if has else frozenset()


def _plugin_names(plugins: Iterable[str]) -> str:
    """Return "log driver journald and volume driver nfs"."""
    return " and ".join(name.replace("/", " driver ", 1) for name in sorted(plugins))


class Ready(Filter):
    """The node's agent has a session, its engine responds, and the node is active."""

    name = "ready"

    def asked(self, need: Need) -> bool:
        return True

    def passes(self, need: Need, on: NodeTally) -> bool:
        return takes_new_tasks(on.node)

    def wish(self, need: Need) -> str:
        return "a node that is ready and active"

    def sentence(self, need: Need, on: NodeTally) -> str:
        node = on.node
        if node.status.state == NODE_STATE_DOWN:
            return f"is down: {node.status.message or 'its heartbeats have stopped'}"
        if not is_ready(node):
            return "has not connected since the current leader was elected"
        if node.status.engine_silence:
            return f"is unavailable: {node.status.engine_silence}"
        return _availability(node)

    def help(self, need: Need, on: NodeTally) -> str:
        if on.node.status.engine_silence:
            return f"restart the engine on {on.name}"
        if not is_ready(on.node):
            return f"restart {on.name}"
        if on.node.in_maintenance:
            return f"swarmpy node maintenance --clear {on.name}"
        return f"swarmpy node update --availability active {on.name}"


class Kept(Filter):
    """No higher-priority task is nominated for the node."""

    name = "priority"

    def asked(self, need: Need) -> bool:
        return True

    def passes(self, need: Need, on: NodeTally) -> bool:
        return not on.nominated or not _before(need, on)

    def wish(self, need: Need) -> str:
        return "a node that is not reserved for higher-priority tasks"

    def sentence(self, need: Need, on: NodeTally) -> str:
        names = _before(need, on)
        if not names:
            return "is not reserved for a higher-priority task"
        return f"is reserved for {' and '.join(names)}, with a priority above {need.priority}"

    def help(self, need: Need, on: NodeTally) -> str:
        return f"wait until {' and '.join(_before(need, on))} is scheduled, or raise the priority"


def _availability(node: Node) -> str:
    if node.spec.availability == AVAILABILITY_PAUSE:
        return "is paused: it keeps its tasks and accepts no new ones"
    if node.in_maintenance:
        return "is in maintenance: it is drained until the window ends"
    if is_drained(node):
        return "is drained: its tasks are moved to other nodes"
    return "is ready and active"


def _before(need: Need, on: NodeTally) -> list[str]:
    """Return the services with a higher-priority task that is nominated for the node."""
    return sorted({name for priority, name in on.nominated.values() if priority > need.priority})


class Constraints(Filter):
    """The node meets the service's placement constraints."""

    name = "constraint"

    def asked(self, need: Need) -> bool:
        return bool(need.constraints)

    def passes(self, need: Need, on: NodeTally) -> bool:
        return matches(need.constraints, on.node)

    def wish(self, need: Need) -> str:
        return " and ".join(need.constraints)

    def sentence(self, need: Need, on: NodeTally) -> str:
        return "; ".join(
            f"needs {one}; "
            + ", ".join(
                f"{part.key} is {_shown(find_value(part.key, on.node))}"
                for part in (one, *one.others)
            )
            for one in map(parse, need.constraints)
        )

    def help(self, need: Need, on: NodeTally) -> str:
        unmet = [one for one in map(parse, need.constraints) if not one.holds(on.node)]
        edits = [edit for one in unmet if (edit := _label_edit(one))]
        steps = [f"drop the constraint {one}" for one in unmet if not _label_edit(one)]
        if edits:
            steps.insert(0, f"swarmpy node update {' '.join(edits)} {on.name}")
        return " and ".join(steps)


class Taints(Filter):
    """The task tolerates every taint that blocks scheduling on the node."""

    name = "taint"

    def asked(self, need: Need) -> bool:
        return True

    def passes(self, need: Need, on: NodeTally) -> bool:
        return not refusing(need.tolerated, on.node)

    def wish(self, need: Need) -> str:
        return "a node without untolerated taints"

    def sentence(self, need: Need, on: NodeTally) -> str:
        refuses = refusing(need.tolerated, on.node)
        if refuses:
            return f"does not tolerate {' and '.join(map(shown, refuses))}"
        taints = on.node.spec.taints
        return f"tolerates {' and '.join(map(shown, taints))}" if taints else "has no taints"

    def help(self, need: Need, on: NodeTally) -> str:
        taints = refusing(need.tolerated, on.node)
        flags = " ".join(f"--taint-rm {key}" for key in dict.fromkeys(one.key for one in taints))
        return f"swarmpy node update {flags} {on.name}, or add a toleration to the service"


class Platforms(Filter):
    """The node's OS and architecture can run the image."""

    name = "platform"

    def asked(self, need: Need) -> bool:
        return bool(need.platforms)

    def passes(self, need: Need, on: NodeTally) -> bool:
        has = on.node.description.platform
        system, machine = platform_key(has.os, has.architecture)
        return any(
            wanted_os in {"", system} and wanted_machine in {"", machine}
            for wanted_os, wanted_machine in need.platforms
        )

    def wish(self, need: Need) -> str:
        return "platform " + " or ".join(
            sorted(f"{system or 'any'}/{machine or 'any'}" for system, machine in need.platforms)
        )

    def sentence(self, need: Need, on: NodeTally) -> str:
        has = on.node.description.platform
        return f"needs {self.wish(need)}; it is {'/'.join(platform_key(has.os, has.architecture))}"

    def help(self, need: Need, on: NodeTally) -> str:
        return f"add a node with {self.wish(need)}, or build the image for more platforms"


def _shown(value: str | None) -> str:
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
