"""Finds the variables, secrets and files of which a transaction deletes the swarm's only copy."""

from collections.abc import Callable, Collection, Iterator
from typing import NamedTuple

from swarmpy.core.findings.catalogue.values import VALUES_DELETED
from swarmpy.core.model.file_versions import family_of, newest_of
from swarmpy.core.model.volumes import holds_data
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.git.interface import GitBackend
from swarmpy.manager.queries.stack_ownership import is_from_kubernetes
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.git_pb2 import GitSource
from swarmpy.pb.objects_pb2 import Config, Secret, Stack
from swarmpy.pb.stack_variables_pb2 import StackVariables
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction

type _InputsRow = StackVariables | GitSource


class LostValue(NamedTuple):
    stack: str
    subject: str
    """For people: "variable DB_PASSWORD"."""


def lost_values(
    tx: Transaction, git: Callable[[], GitBackend], assigned: Collection[str] = ()
) -> list[LostValue]:
    """Return what `tx` deletes or replaces. `assigned` are the variables that its call sets."""
    return [*_deleted_files(tx), *_lost_inputs(tx, git, assigned)]


def warn_of_data_without_values(
    tx: Transaction, stack: Stack, git: Callable[[], GitBackend]
) -> None:
    """Report a risk if a stack's removal keeps data, but not the passwords that it may need."""
    volumes = (tx.volumes.find(row.id) for row in tx.view.volumes.by("stack_id", stack.id))
    if not any(row is not None and not row.removing and holds_data(row) for row in volumes):
        return
    subjects = dict.fromkeys(one.subject for one in lost_values(tx, git) if one.stack == stack.name)
    if subjects:
        warn(VALUES_DELETED(stack.name, values_text=", ".join(subjects)))


def _deleted_files(tx: Transaction) -> Iterator[LostValue]:
    """Yield the secrets and configs that no Compose file can create again."""
    removed_stack_ids = [
        new.id for old, new in tx.stacks.written() if old and new.removing and not old.removing
    ]
    for kind, resource in (("secret", "secrets"), ("config", "configmaps")):
        rows = list(_removed_families(tx, f"{kind}s"))
        if kind == "secret":  # its earlier versions cannot be read
            rows += _replaced_secrets(tx)
        for stack_id in removed_stack_ids:
            rows += tx.view.table(f"{kind}s").by("stack_id", stack_id)
        for row in rows:
            stack = tx.view.stacks.find(row.stack_id)
            is_undeclared = row.standalone or is_from_kubernetes(tx.view, (kind, family_of(row)))
            if stack is None or not is_undeclared:
                continue
            listing = AccessQuestion(verb="list", resource=resource, namespace=stack.name)
            subject = f"{kind} {family_of(row)}" if caller_may(tx.view, listing) else f"{kind}s"
            yield LostValue(stack.name, subject)


def _removed_families(tx: Transaction, table: str) -> Iterator[Config | Secret]:
    """Yield the removed versions of the configs or secrets of which no version stays."""
    writer = tx.table(table)
    written = {family_of(new) for _, new in writer.written()}
    for row in writer.removed():
        versions = tx.view.table(table).by("family", family_of(row))
        if family_of(row) not in written and not any(writer.find(one.id) for one in versions):
            yield row


def _replaced_secrets(tx: Transaction) -> Iterator[Secret]:
    """Yield the secrets that get a new version without all of their present content."""
    for stored, new in tx.secrets.written():
        old = newest_of(tx.view.secrets.by("family", family_of(new))) if stored is None else stored
        if old is None:
            continue
        keeps_entries = dict(old.spec.entries).items() <= dict(new.spec.entries).items()
        if old.spec.data != new.spec.data or not keeps_entries:
            yield old


def _lost_inputs(
    tx: Transaction, git: Callable[[], GitBackend], assigned: Collection[str]
) -> Iterator[LostValue]:
    """Yield the stored variables and files that are deleted or get other content."""
    old_rows: list[_InputsRow] = []
    new_rows: list[_InputsRow] = []
    for table in map(tx.table, ("stack_variables", "git_sources")):
        old_rows += [*table.removed(), *(old for old, _ in table.written() if old is not None)]
        new_rows += [new for _, new in table.written()]
    kept = {
        (row.name, subject): content for row in new_rows for subject, content in _inputs(row, git)
    }
    assigned_subjects = {f"variable {name}" for name in assigned}
    for row in old_rows:
        # Without this right, the caller must not learn whether it has guessed a value.
        reading = AccessQuestion(verb="get", resource="secrets", namespace=row.name)
        may_compare = caller_may(tx.view, reading)
        for subject, content in sorted(_inputs(row, git)):
            is_lost = kept.get((row.name, subject)) != content
            if is_lost or (subject in assigned_subjects and not may_compare):
                yield LostValue(row.name, subject)


def _inputs(row: _InputsRow, git: Callable[[], GitBackend]) -> Iterator[tuple[str, str | bytes]]:
    """Yield each stored input with its content. A Git server can issue new credentials."""
    if isinstance(row, StackVariables):
        yield from ((f"variable {name}", value) for name, value in row.values.items())
        return
    if row.secrets.variables:
        values = git().unexpanded_values(row.secrets.variables)
        yield from ((f"variable {name}", value) for name, value in values.items())
    yield from ((f"file {path}", data) for path, data in row.secrets.files.items())
    if row.secrets.sops_key:
        yield "the sops key", row.secrets.sops_key
