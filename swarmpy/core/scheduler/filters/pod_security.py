"""The filter that keeps tasks under a Pod Security Standard off nodes that cannot uphold it."""

from __future__ import annotations

from swarmpy.core.auth.pod_security import enforces_pod_security, runs_host_processes
from swarmpy.core.scheduler.filters.base import Filter, Need
from swarmpy.core.scheduler.node_info import NodeTally


class PodSecurity(Filter):
    """The node runs tasks in containers, and checks the image's user if the task needs that."""

    name = "pod security"

    def asked(self, need: Need) -> bool:
        return bool(need.pod_security)

    def passes(self, need: Need, on: NodeTally) -> bool:
        if runs_host_processes(on.node):
            return False
        return not need.checks_image_user or enforces_pod_security(on.node)

    def wish(self, need: Need) -> str:
        return f"a container engine for the {need.pod_security} Pod Security Standard"

    def sentence(self, need: Need, on: NodeTally) -> str:
        if self.passes(need, on):
            return f"needs {self.wish(need)}; it has one"
        if runs_host_processes(on.node):
            return f"needs {self.wish(need)}; it runs tasks as host processes"
        return "needs a check that the image's user is not root; its version has none"

    def help(self, need: Need, on: NodeTally) -> str:
        del need
        if runs_host_processes(on.node):
            return f"run {on.name} with --runtime docker"
        return f"upgrade {on.name}, or set a numeric user (runAsUser)"
