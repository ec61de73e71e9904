"""The notes about data that has a backup schedule, but would not outlast its host."""

from collections.abc import Iterable, Iterator

from swarmpy.core.storage.backups.repositories import ADD_COMMAND
from swarmpy.core.storage.protection import kind_of, name_list, name_of
from swarmpy.pb.monitoring_pb2 import HealthProblem
from swarmpy.pb.objects_pb2 import Volume


def backup_notes(volumes: Iterable[Volume]) -> Iterator[HealthProblem]:
    """Yield at most one note for each reason. A backup that fails is a problem instead."""
    pending, on_same_host = [], []
    for row in volumes:
        status = row.backup
        if status.is_on_same_host and not row.spec.HasField("standby"):
            on_same_host.append(name_of(row))
        elif (
            status.scheduled_since_ms and kind_of(row) and not (status.snapshot_id or status.error)
        ):
            pending.append(name_of(row))
    if pending:
        yield _note(
            "FirstBackupPending",
            f"the first backup of {name_list(pending)} has yet to be made",
            "it starts within five minutes; to make it now: swarmpy stack backup STACK",
        )
    if on_same_host:
        yield _note(
            "BackupOnSameHost",
            f"the backups of {name_list(on_same_host)} are on the same host as the data: a failed "
            "disk can lose both",
            f"add a repository on other storage: {ADD_COMMAND} --default",
        )


def _note(reason: str, cause: str, remedy: str) -> HealthProblem:
    return HealthProblem(reason=reason, kind="cluster", name="swarm", cause=cause, remedy=remedy)
