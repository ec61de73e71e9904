"""Cluster-wide checks of `swarmpy doctor`: protocol versions and Pod Security Standards."""

import asyncio
import shutil
from contextlib import aclosing
from pathlib import Path

from swarmpy.client.client import Client
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.auth import sso
from swarmpy.core.auth.pod_security import ENFORCE_LABEL
from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.auth.users import only_views
from swarmpy.core.model.node import is_incompatible
from swarmpy.daemon.settings import Settings
from swarmpy.errors import SwarmPyError
from swarmpy.manager.auth.rbac import namespace_of, rights_of, rights_of_user
from swarmpy.rpc.grpc_transport import is_listening
from swarmpy.store.view import View

TIMEOUT_S = 5.0


def incompatibilities(socket_path: Path) -> list[str]:
    """Return the reason for each node that the leader refuses because of its protocol versions.

    The list is empty on a worker and without a leader, because neither can list nodes.
    """
    try:
        return asyncio.run(_list(socket_path))
    except SwarmPyError, TimeoutError:
        return []


async def _list(socket_path: Path) -> list[str]:
    async with asyncio.timeout(TIMEOUT_S), await Client.connect(f"unix://{socket_path}") as client:
        nodes = (await client.nodes()).nodes
    return [node.status.incompatibility for node in nodes if is_incompatible(node)]


def missing_programs(socket_path: Path) -> list[tuple[str, str]]:
    """Return (package, feature) for what the swarm uses and this host lacks.

    The list is empty on a worker and without a leader.
    """
    if (shutil.which("restic") and _has_btrfs()) or not is_listening(socket_path):
        return []
    try:
        return asyncio.run(_missing_programs(socket_path))
    except SwarmPyError, TimeoutError:
        return []


async def _missing_programs(socket_path: Path) -> list[tuple[str, str]]:
    missing = []
    async with asyncio.timeout(TIMEOUT_S), await Client.connect(f"unix://{socket_path}") as client:
        specs = [item.volume.spec for item in await client.volumes()]
        if not _has_btrfs() and any(spec.HasField("standby") for spec in specs):
            missing.append(("btrfs-progs", "standby copies"))
        has_backups = any(spec.HasField("backup") for spec in specs)
        if not shutil.which("restic") and (has_backups or await client.repositories()):
            missing.append(("restic", "backups to a repository"))
    return missing


def _has_btrfs() -> bool:
    return bool(shutil.which("btrfs") or shutil.which("btrfs", path="/usr/sbin:/sbin"))


TABLES = ("stacks", "accounts", "roles", "role_bindings")
NAMES_SHOWN = 3


def pod_security_warnings(settings: Settings) -> list[str]:
    """Return a warning if no Pod Security Standard applies to some accounts.

    Only a manager that can read the cluster state returns one.
    """
    if not is_listening(settings.socket_path):
        return []
    try:
        users = unconfined_accounts(asyncio.run(_read(f"unix://{settings.socket_path}")))
    except SwarmPyError, TimeoutError:
        return []
    if not users:
        return []
    more = f" and {len(users) - NAMES_SHOWN} more" if len(users) > NAMES_SHOWN else ""
    return [
        f"warning: no Pod Security Standard applies to {', '.join(users[:NAMES_SHOWN])}{more}, so "
        "permission to create pods amounts to root on every node; to set one: "
        "swarmpy cluster update --default-pod-security baseline"
    ]


def unconfined_accounts(view: View) -> list[str]:
    """Return the accounts, other than cluster administrators and invited viewers, that belong to or
    have permissions in a namespace without a Pod Security level, and such users and groups of
    single sign-on.
    """
    if view.cluster.spec.default_pod_security:
        return []
    labelled = {stack.name for stack in view.stacks if ENFORCE_LABEL in stack.labels}
    users = []
    for account in view.accounts:
        rights = rights_of(view, account)
        namespaces = {grant.namespace for grant in rights.grants} or {namespace_of(view, account)}
        is_viewer = account.HasField("user") and only_views(rights.grants)
        if not (rights.allows(EVERYTHING) or is_viewer or namespaces <= labelled):
            users.append(rights.user)
    bindings = [row.spec for row in view.role_bindings]
    subjects: list[tuple[str, tuple[str, ...]]] = [
        (name, ()) for spec in bindings for name in spec.users
    ]
    subjects += [(name, (name,)) for spec in bindings for name in spec.groups]
    for name, groups in {subject for subject in subjects if subject[0].startswith(sso.PREFIX)}:
        rights = rights_of_user(view, name, groups)
        if (
            not rights.allows(EVERYTHING)
            and not {one.namespace for one in rights.grants} <= labelled
        ):
            users.append(name)
    return sorted(users)


async def _read(address: str) -> View:
    """Return a view with the cluster and TABLES. Raises SwarmPyError or TimeoutError."""
    view, cache = View(), ObjectCache()
    async with asyncio.timeout(TIMEOUT_S), await Client.connect(address) as client:
        cluster = await client.cluster()
        view.clusters.put(cluster.id, cluster)
        async with aclosing(client.watch(TABLES)) as batches:
            cache.take(await anext(batches))
    for table in TABLES:
        view.table(table).put_all(cache.tables[table])
    return view
