"""Keeps the pods of a workload that is deleted with `propagationPolicy: Orphan`.

The service stays, marked as orphaned, and the workload's row becomes a tombstone that owns it.
A new workload of the same kind and name takes over both, so its pods and claims are the same ones.
"""

from swarmpy.core.model.kubernetes.kubernetes_object import display_name
from swarmpy.core.model.volumes import data_kind, is_slot_volume, mounted_volumes
from swarmpy.errors import InUse
from swarmpy.manager.kubernetes.derived import native_rows, owned_parts
from swarmpy.pb.objects_pb2 import KubernetesObject, Service
from swarmpy.pb.specs_pb2 import VOLUME_RETENTION_RETAIN
from swarmpy.store.transaction import Transaction


def orphan_workload(tx: Transaction, row: KubernetesObject) -> None:
    """Detach the pods and claims of a workload, or the runs of a cron job, before its deletion."""
    for part in owned_parts(row)[:1]:
        for native in native_rows(tx.view, part):
            if part.kind == "cron job":
                for stored in tx.view.services.by("cron_job_id", native.id):
                    with tx.services.edit(stored.id) as run:
                        run.cron_job_id = ""
            elif part.kind == "service" and row.kind != "Pod":
                with tx.services.edit(native.id) as service:
                    service.orphaned = True
                retain_claims(tx, native)


def retain_claims(tx: Transaction, service: Service) -> None:
    """`whenDeleted: Delete` no longer applies, even when the last pod is deleted."""
    for name in mounted_volumes(service.spec.task):
        for stored in (*tx.view.volumes.by("name", name), *tx.view.volumes.by("made_like", name)):
            is_per_slot = data_kind(stored).is_per_slot or is_slot_volume(stored)
            if is_per_slot and stored.spec.when_deleted != VOLUME_RETENTION_RETAIN:
                with tx.volumes.edit(stored.id) as volume:
                    volume.spec.when_deleted = VOLUME_RETENTION_RETAIN


def orphaned_service(tx: Transaction, row: KubernetesObject) -> Service | None:
    """Return a row's service if that is orphaned and still has pods."""
    parts = (part for part in owned_parts(row)[:1] if part.kind == "service")
    found = (tx.services.find(one.id) for part in parts for one in native_rows(tx.view, part))
    return next((one for one in found if one and one.orphaned and not one.removing), None)


def adopt_orphans(tx: Transaction, tombstone: KubernetesObject, row: KubernetesObject) -> None:
    """Give a new row the orphaned pods of a deleted one, and the record of their template.

    Raises:
        InUse: it is a Job, which would count the earlier pods as its own.
    """
    if (orphaned := orphaned_service(tx, tombstone)) is None:
        return
    if row.kind == "Job":
        raise InUse(
            f"{display_name(row)}: the orphaned pods of an earlier Job with this name still exist",
            remedy=f"choose another name, or run kubectl delete pods -l job-name={row.name}",
        )
    row.template_hash = tombstone.template_hash
    row.has_migrated_template = tombstone.has_migrated_template
    row.field_hashes.update(tombstone.field_hashes)
    with tx.services.edit(orphaned.id) as service:
        service.orphaned = False
