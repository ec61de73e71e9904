"""Makes baseline the default Pod Security Standard of a swarm that comes from an earlier release.

A namespace in which an account already runs a workload that needs more gets the level privileged,
so that its next deployment still works. `status` names it.
"""

from collections.abc import Iterator
from typing import Final

from swarmpy.core.auth.pod_security import (
    BASELINE,
    ENFORCE_LABEL,
    KEPT_LABEL,
    PRIVILEGED,
    host_features,
)
from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.references import task_spec
from swarmpy.errors import Conflict, StorageFull, Unavailable
from swarmpy.manager.auth.pod_security import Workload, violations_of
from swarmpy.manager.auth.rbac import rights_of_user
from swarmpy.manager.auth.scope import Cluster
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.stack_changes import StackChanges
from swarmpy.pb.objects_pb2 import KubernetesAuthor, Service
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

RETRY_S: Final = 1.0


async def set_default_level(ctx: ManagerContext) -> None:
    """Return once the swarm has a default level."""

    def decide(tx: Transaction) -> None:
        if tx.view.cluster.spec.default_pod_security:
            return
        for name in sorted(set(_namespaces_needing_more(Cluster(tx)))):
            with tx.stacks.edit(StackChanges(ctx, tx).ensure_stack(name).id) as stack:
                stack.labels.update({ENFORCE_LABEL: PRIVILEGED, KEPT_LABEL: "true"})
        with tx.clusters.edit(tx.view.cluster.id) as cluster:
            cluster.spec.default_pod_security = BASELINE

    while _lacks_default(ctx.store.view):
        try:
            await ctx.write(decide)
        except Conflict, StorageFull, Unavailable:
            await ctx.clock.sleep(RETRY_S)


def _lacks_default(view: View) -> bool:
    return any(not row.spec.default_pod_security for row in view.clusters)


def _namespaces_needing_more(cluster: Cluster) -> Iterator[str]:
    view = cluster.view
    rows: list[Workload] = [*view.services, *view.cron_jobs]
    for row in rows:
        name = cluster.namespaces.of_object(row)
        stack = cluster.namespaces.named(name)
        if row.removing or (
            stack is not None and (stack.removing or ENFORCE_LABEL in stack.labels)
        ):
            continue
        features = (one for item in all_containers(task_spec(row)) for one in host_features(item))
        needs_more = violations_of(cluster, row, BASELINE) or any(features)
        if needs_more and any(_is_account(view, one) for one in _authors(view, row)):
            yield name


def _authors(view: View, row: Workload) -> Iterator[KubernetesAuthor]:
    """Yield everyone who is known to have written a workload, or the file of its stack."""
    kind = "service" if isinstance(row, Service) else "cron job"
    for owner in view.kubernetes_objects.by("derived", f"{kind}/{row.spec.name}"):
        yield from owner.authors
    actors = [one.deployed_by for one in view.revisions.by("service_id", row.id)]
    if kind == "cron job":  # it has no revisions of its own
        actors = [one.deployed_by for one in view.stack_revisions.by("stack_id", row.stack_id)]
    for actor in actors:
        yield KubernetesAuthor(user=actor.rpartition(" as ")[2])


def _is_account(view: View, author: KubernetesAuthor) -> bool:
    """Return whether a user still has a role, and is no cluster administrator."""
    rights = rights_of_user(view, author.user, author.groups)
    return bool(author.user and rights.grants) and not rights.allows(EVERYTHING)
