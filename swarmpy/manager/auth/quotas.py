"""Applies a namespace's ResourceQuotas and LimitRanges to the native objects that accounts write.

The Kubernetes backend interprets those objects. Two things start tasks later without a write by
the account: an autoscaler counts with its maximum, and a scheduled run is checked when it is due.
"""

from collections.abc import Sequence

from swarmpy.core.findings.catalogue.admission import DEFAULT_LIMITS_APPLIED
from swarmpy.core.model.references import task_spec
from swarmpy.core.model.requests import effective_task_spec
from swarmpy.errors import PermissionDenied
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.auth.pod_security import task_template
from swarmpy.manager.auth.scope import Cluster
from swarmpy.manager.kubernetes.derived import KIND_OF_TABLE, Part, parts_written_by
from swarmpy.manager.kubernetes.interface import KubernetesBackend
from swarmpy.pb.objects_pb2 import Service
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def enforce_quotas(cluster: Cluster, backend: KubernetesBackend) -> None:
    """Give an account's new workloads their defaults, and check its transaction.

    Raises:
        PermissionDenied: the transaction increases a usage beyond a limit.
    """
    tx = cluster.tx
    for old, cron_job in tx.cron_jobs.written():
        cron_job.subject_to_quota |= old is None or old.spec != cron_job.spec
    _set_defaults(cluster, backend)
    rows = (row for table in KIND_OF_TABLE for _, row in tx.table(table).written())
    for namespace in sorted(set(map(cluster.namespaces.of_object, rows))):
        backend.check_limits(tx, namespace)


def exempt_from_quotas(tx: Transaction) -> None:
    """Exempt the cron jobs whose template an administrator's transaction changes.

    A new version of a secret or config is not such a change.
    """
    for old, cron_job in tx.cron_jobs.written():
        if old and task_template(task_spec(old)) != task_template(task_spec(cron_job)):
            cron_job.subject_to_quota = False


def _set_defaults(cluster: Cluster, backend: KubernetesBackend) -> None:
    """A Kubernetes workload has its defaults in its spec already."""
    derived, changed = parts_written_by(cluster.tx), []
    for table in ("services", "cron_jobs"):
        for old, row in cluster.tx.table(table).written():
            is_derived = Part(KIND_OF_TABLE[table], row.spec.name) in derived
            if old is not None or is_derived or row.HasField("resource_defaults"):
                continue
            defaults = backend.resource_defaults(cluster.view, cluster.namespaces.of_object(row))
            if defaults.ByteSize():
                row.resource_defaults.CopyFrom(defaults)
                if effective_task_spec(row) != task_spec(row):
                    changed.append(row.spec.name)
    if changed:
        warn(DEFAULT_LIMITS_APPLIED(*changed))


class ScheduledRuns:
    """Checks due runs against the quotas, together with those that are not committed yet."""

    def __init__(self) -> None:
        self._index = 0
        self._pending: dict[str, tuple[Service, Sequence[Service]]] = {}
        """Cron job id -> the run that was admitted at this store index, and those it replaces."""

    def check(
        self, backend: KubernetesBackend, view: View, run: Service, replaced: Sequence[Service]
    ) -> str:
        """Return why the quotas leave no room for a run, or "" and count it."""
        if view.index != self._index:
            self._index, self._pending = view.index, {}
        same_stack = {
            key: runs for key, runs in self._pending.items() if runs[0].stack_id == run.stack_id
        }
        tx = Transaction(view)
        for new, olds in {**same_stack, run.cron_job_id: (run, replaced)}.values():
            copy = Service()
            copy.CopyFrom(new)
            copy.id = new.spec.name
            tx.services.create(copy)
            for old in olds:
                with tx.services.edit(old.id) as edited:
                    edited.removing = True
        try:
            backend.check_limits(tx, Namespaces(view).of_object(run))
        except PermissionDenied as error:
            return error.message
        self._pending[run.cron_job_id] = run, replaced
        return ""
