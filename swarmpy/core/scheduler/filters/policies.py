"""The filter that keeps new services off nodes that cannot enforce their network policies."""

from swarmpy.core.scheduler.filters.base import Filter, TaskRequirements
from swarmpy.core.scheduler.node_info import NodeInfo


class NetworkPolicies(Filter):
    """The node's kernel has what network policies need."""

    name = "network policy"

    def applies(self, requirements: TaskRequirements) -> bool:
        return requirements.needs_policies

    def passes(self, _requirements: TaskRequirements, info: NodeInfo) -> bool:
        return not info.node.description.policy_obstacle

    def describe(self, _requirements: TaskRequirements) -> str:
        return "a node that can enforce its network policy"

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        found = info.node.description.policy_obstacle or "its kernel lacks nothing"
        return f"needs {self.describe(requirements)}; {found}"

    def remedy(self, _requirements: TaskRequirements, info: NodeInfo) -> str:
        return f"follow the advice of swarmpy doctor on {info.name}, or remove the policy"
