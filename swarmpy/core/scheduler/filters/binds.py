"""The filter for the sources of bind mounts and the devices that only some nodes have."""

from swarmpy.core.model.binds import BindLocation
from swarmpy.core.scheduler.filters.base import Filter, TaskRequirements
from swarmpy.core.scheduler.node_info import NodeInfo


class BindSources(Filter):
    """The node had the task's bind sources and devices when its stack was deployed."""

    name = "bind mount"

    def applies(self, requirements: TaskRequirements) -> bool:
        return bool(requirements.binds)

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return not _elsewhere(requirements, info)

    def describe(self, requirements: TaskRequirements) -> str:
        return f"the node that has {' and '.join(bind.source for bind in requirements.binds)}"

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        missing = _elsewhere(requirements, info)
        found = f"{missing.source} is on another node" if missing else "it is that node"
        return f"needs {self.describe(requirements)}; {found}"

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        missing = _elsewhere(requirements, info) or requirements.binds[0]
        return (
            f"{'attach' if missing.is_device else 'copy'} {missing.source} to {info.name}, "
            "constrain the service to that node, and deploy the stack again"
        )


def _elsewhere(requirements: TaskRequirements, info: NodeInfo) -> BindLocation | None:
    """Return a source or device that the node lacks."""
    return next((bind for bind in requirements.binds if info.id not in bind.node_ids), None)
