"""Accounts with the built-in roles, for the tests of the dashboard's access control."""

import contextlib
from collections.abc import Iterator

from playwright.sync_api import Browser, Page, expect

from swarmpy import SyncClient
from tests.e2e.dashboard.driver import open_tab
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


@contextlib.contextmanager
def signed_in(browser: Browser, swarm: LoopbackSwarm, role: str = "") -> Iterator[Page]:
    """Open the first manager's dashboard as one of these accounts, or as the administrator."""
    with SyncClient.connect(swarm.host(1)) as client:
        token = client.create_account_token("team", role).token if role else ""
        link = client.create_dashboard_link(token=token).urls[0]
    with open_tab(browser, link, ignore_https_errors=True) as page:
        expect(page.get_by_role("button", name="Log out")).to_be_visible()
        yield page
