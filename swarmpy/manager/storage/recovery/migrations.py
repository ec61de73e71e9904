"""Tells which data a migration has changed, and whether that has since gone back."""

from collections.abc import Iterator

from swarmpy.core.findings.catalogue.protection import DATA_MAY_PREDATE_MIGRATION
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.volumes import is_derived
from swarmpy.core.orchestrator.depends_on import dependencies_of
from swarmpy.core.status.problem import Problem
from swarmpy.core.storage.model import written_keys
from swarmpy.core.storage.recovery.rewinds import migrated_at_ms, undoing
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import Service, Volume
from swarmpy.store.view import View


def undone_migration(view: View, service: Service) -> list[Problem]:
    """Return a problem if the service is a migration that its data no longer has."""
    if not service.awaited_to_completion:
        return []
    done_ms = migrated_at_ms(service, view.tasks.by("service_id", service.id))
    for volume in _migrated_volumes(view, service) if done_ms else ():
        if (rewind := undoing(volume, done_ms)) is not None:
            state = f"went back to {format_utc_time(rewind.to_ms)}" if rewind.to_ms else "is new"
            cause = (
                f"this migration completed at {format_utc_time(done_ms)}, but the data in volume "
                f"{volume.spec.name} {state}"
            )
            remedy = f"deploy again, which runs it; or: {_rerun_command(service)}"
            return [Problem(SEVERITY_WARNING, "MigrationUndone", cause, remedy)]
    return []


def undated_data_warnings(view: View, volume: Volume, source: str) -> Iterator[Finding]:
    """Name the migrations of a volume that gets data of an unknown age."""
    for service in view.services.by("stack_id", volume.stack_id) if volume.stack_id else ():
        done_ms = migrated_at_ms(service, view.tasks.by("service_id", service.id))
        if done_ms and any(row.id == volume.id for row in _migrated_volumes(view, service)):
            yield DATA_MAY_PREDATE_MIGRATION(
                service.spec.name,
                source=source,
                completed_at=format_utc_time(done_ms),
                command=_rerun_command(service),
            )


def _rerun_command(service: Service) -> str:
    return f"swarmpy service update --force {service.spec.name}"


def _migrated_volumes(view: View, migration: Service) -> list[Volume]:
    """Return what it or its dependencies write to. If there is none, it may be any of its stack."""

    def find_service(name: str) -> Service | None:
        return next(iter(view.services.by("name", name)), None)

    find = volume_finder(view)
    others = (find_service(one.service) for one in dependencies_of(migration, find_service))
    writers = (migration, *filter(None, others))
    names = sorted({key for one in writers for key in written_keys(one.spec.task, find)})
    rows = [row for row in map(find, names) if row is not None and not is_derived(row)]
    rows += (row for name in names for row in view.volumes.by("made_like", name))
    if not rows and migration.stack_id:
        rows = list(view.volumes.by("stack_id", migration.stack_id))
    return [row for row in rows if not row.removing]
