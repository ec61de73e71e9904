"""The filter that keeps tasks under a Pod Security Standard off nodes that cannot uphold it."""

from __future__ import annotations

from swarmpy.core.auth.pod_security import runs_host_processes
from swarmpy.core.cluster.capabilities import POD_SECURITY, has_capability
from swarmpy.core.scheduler.filters.base import Filter, TaskRequirements
from swarmpy.core.scheduler.node_info import NodeInfo


class PodSecurity(Filter):
    """The node runs tasks in containers, and checks the image's user if the task needs that."""

    name = "pod security"

    def applies(self, requirements: TaskRequirements) -> bool:
        return bool(requirements.pod_security)

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        if runs_host_processes(info.node):
            return False
        return not requirements.checks_image_user or has_capability(info.node, POD_SECURITY)

    def describe(self, requirements: TaskRequirements) -> str:
        return f"a container engine for the {requirements.pod_security} Pod Security Standard"

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        if self.passes(requirements, info):
            return f"needs {self.describe(requirements)}; it has one"
        if runs_host_processes(info.node):
            return f"needs {self.describe(requirements)}; it runs tasks as host processes"
        return "needs a check that the image's user is not root; its version has none"

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        del requirements
        if runs_host_processes(info.node):
            return f"run {info.name} with --runtime docker"
        return f"upgrade {info.name}, or set a numeric user (runAsUser)"
