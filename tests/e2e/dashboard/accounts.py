"""Accounts with the built-in roles, for the tests of the dashboard's access control."""

from tests.e2e.loopback import LoopbackSwarm

ACCOUNT = """\
---
apiVersion: v1
kind: ServiceAccount
metadata: {{name: {role}, namespace: team}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{name: {role}, namespace: {namespace}}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {role}}}
subjects: [{{kind: ServiceAccount, name: {role}, namespace: team}}]
"""


def create_accounts(swarm: LoopbackSwarm, namespace: str) -> None:
    """Create team:view and team:edit, which have these roles in `namespace`."""
    manifest = "apiVersion: v1\nkind: Namespace\nmetadata: {name: team}\n" + "".join(
        ACCOUNT.format(role=role, namespace=namespace) for role in ("view", "edit")
    )
    swarm.swarmpy(1, "apply", "-f", "-", stdin=manifest)
