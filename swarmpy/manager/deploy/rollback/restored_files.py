"""Decides which configs and secrets get their earlier content back in an automatic rollback.

Most workloads refer to one version of a file, which returns with their spec. The newest version
matters to live references, to a route's certificate and to the next plan.
"""

from collections.abc import Iterator
from typing import NamedTuple

from swarmpy.core.model.file_versions import REFERENCES, File, newest_of, same_content
from swarmpy.core.release.history import file_ids
from swarmpy.core.release.rollback.target import RollbackTarget, source_of
from swarmpy.manager.storage.passwords import current_passwords, has_new_password
from swarmpy.store.view import View


class FileChange(NamedTuple):
    title: str
    stays: bool
    """It keeps the content that an undone revision gave it."""
    to_write: File | None
    """The version whose content has yet to become the newest."""


def changed_files(view: View, target: RollbackTarget) -> Iterator[FileChange]:
    """Yield the state of each file of the newest revision, according to its rollback's report."""
    passwords = current_passwords(view, target.newest.stack_id)
    for kind in REFERENCES:
        table = view.table(f"{kind}s")
        base_ids = file_ids(target.base, kind)
        for name, deployed_id in file_ids(target.newest, kind).items():
            wanted = table.find(_restored_id(view, target, kind, name) or deployed_id)
            newest = newest_of(table.by("family", name))
            if wanted is None or newest is None or newest.standalone or newest.is_rotated:
                continue
            if has_new_password(wanted, newest, passwords):
                wanted = newest
            before = table.find(base_ids.get(name, "")) or wanted
            stays = wanted.id == deployed_id and not same_content(before.spec, wanted.spec)
            is_written = same_content(wanted.spec, newest.spec)
            yield FileChange(f"{kind} {name}", stays, None if is_written else wanted)


def _restored_id(view: View, target: RollbackTarget, kind: str, name: str) -> str:
    """Return the version of a file that a restored workload has, or "" if the file must stay."""
    restored = target.newest.rollback.restored
    if any(row.spec.name not in restored for row in view.services.by("file", name)):
        return ""  # it would change in the running tasks of a service that stays
    if kind == "secret" and any(row.spec.tls.secret == name for row in view.routes):
        return ""  # the previous certificate may have expired
    workloads = {one.name: one for one in target.previous.services}
    workloads |= {one.name: one.job for one in target.previous.cron_jobs}
    for user in sorted(workloads.keys() & set(restored)):
        if any(one.name == name for one in REFERENCES[kind](workloads[user].task)):
            source = source_of(target.newest, user, target.revisions)
            rotation = _last_rotation(view, kind, name, source.created_at_ms, target.released_ms)
            return rotation.id if rotation else file_ids(source, kind).get(name, "")
    return ""


def _last_rotation(view: View, kind: str, name: str, since_ms: int, until_ms: int) -> File | None:
    """Return the last version of a file that a command has written between two releases."""
    rotated = (row for row in view.table(f"{kind}s").by("family", name) if row.is_rotated)
    return newest_of(row for row in rotated if since_ms < row.created_at_ms <= until_ms)
