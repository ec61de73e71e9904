"""Reads the variables that a stack stores, and deletes them with its namespace."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from swarmpy.core.findings.catalogue.git import STORED_VALUES_UNUSED
from swarmpy.core.stack.git_source import approval, short_id
from swarmpy.manager.git.interface import GitBackend
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def readable_values(view: View, stack: str) -> Mapping[str, str]:
    for row in view.stack_variables.by("name", stack):
        return row.values
    return {}


def variable_names(view: View, stack: str, backend: Callable[[], GitBackend]) -> list[str]:
    """Return the sorted names of the readable and the write-only variables."""
    names = set(readable_values(view, stack))
    for source in view.git_sources.by("name", stack):
        if source.secrets.variables:
            names.update(backend().variable_names(source.secrets.variables))
    return sorted(names)


def stored_values(view: View, stack: str, backend: Callable[[], GitBackend]) -> dict[str, str]:
    """Return the readable and the write-only variables."""
    values = dict(readable_values(view, stack))
    for source in view.git_sources.by("name", stack):
        if source.secrets.variables:
            values |= backend().unexpanded_values(source.secrets.variables)
    return values


def values_to_hide(
    view: View, stack: str, backend: Callable[[], GitBackend]
) -> list[tuple[str, str]]:
    """Return the names and values of the stored variables, and then those of the replaced ones."""
    found = sorted(stored_values(view, stack, backend).items())
    for row in view.stack_variables.by("name", stack):
        found += (one.partition("=")[::2] for one in row.former_values)
    return found


def keep_former_values(tx: Transaction, stack: str, values: Iterable[tuple[str, str]]) -> None:
    """Record those of `values` that are no longer stored, but that the stack's history has."""
    view = tx.view
    rows: list[Any] = []
    for one in view.stacks.by("name", stack):
        for table in ("stack_revisions", "services", "cron_jobs", "configs"):
            rows += view.table(table).by("stack_id", one.id)
    history = [row.SerializeToString() for row in rows]
    for _, row in tx.stack_variables.written():
        if row.name == stack:
            row.former_values[:] = dict.fromkeys(
                f"{name}={value}"
                for name, value in values
                if value and row.values.get(name) != value
                if any(value.encode() in data for data in history)
            )


def remove_readable(tx: Transaction, stack: str, names: Iterable[str]) -> None:
    for row in tx.view.stack_variables.by("name", stack):
        with tx.stack_variables.edit(row.id) as edited:
            for name in set(names).intersection(row.values):
                del edited.values[name]


def delete_variables(tx: Transaction, stack: str) -> None:
    """A later namespace with the same name may belong to other people."""
    for row in tx.view.stack_variables.by("name", stack):
        if tx.stack_variables.find(row.id):
            tx.stack_variables.delete(row.id)


def warn_of_stored_values(
    view: View, request: DeployStackRequest, backend: Callable[[], GitBackend]
) -> None:
    """Name all stored values unless the client has checked which ones its project uses."""
    stack = request.spec.name
    if request.ignore_stored or request.revision:
        return
    names = variable_names(view, stack, backend)
    command = f"swarmpy stack deploy {stack}"
    commit = ""
    for source in view.git_sources.by("name", stack):
        names += sorted(source.secrets.files)
        if source.commits:
            command = approval(source)
            commit = short_id(source.commits[-1])
    if names:
        warn(STORED_VALUES_UNUSED(stack, names=", ".join(names), command=command, commit=commit))
