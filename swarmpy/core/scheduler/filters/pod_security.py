"""The filter that keeps tasks under a Pod Security Standard off nodes that cannot uphold it."""

from swarmpy.core.auth.pod_security import runs_host_processes
from swarmpy.core.scheduler.filters.base import Filter, TaskRequirements
from swarmpy.core.scheduler.node_info import NodeInfo


class PodSecurity(Filter):
    """The node runs tasks in containers."""

    name = "pod security"

    def applies(self, requirements: TaskRequirements) -> bool:
        return bool(requirements.pod_security)

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        del requirements
        return not runs_host_processes(info.node)

    def describe(self, requirements: TaskRequirements) -> str:
        return f"a container engine for the {requirements.pod_security} Pod Security Standard"

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        if self.passes(requirements, info):
            return f"needs {self.describe(requirements)}; it has one"
        return f"needs {self.describe(requirements)}; it runs tasks as host processes"

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        del requirements
        return f"run {info.name} with --runtime docker"
