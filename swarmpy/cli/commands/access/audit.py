"""`swarmpy audit`: searches the audit logs of all managers."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import Format, FormatOption, parse_choice, with_flags
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.serialize import enum_value_name, plain
from swarmpy.cli.output.table import Columns
from swarmpy.core.auth.audit import LIMIT_DEFAULT, LIMIT_MAX
from swarmpy.pb.audit_pb2 import AuditEntry, AuditOutcome, AuditQuery

app = command_app()

OUTCOMES = {
    enum_value_name(AuditOutcome.DESCRIPTOR, value): value for value in AuditOutcome.values()
}
TEXTS_SHOWN = 3


@dataclass(frozen=True, slots=True)
class AuditFlags:
    since: Annotated[
        str,
        typer.Option(
            metavar="TIME", help="Show entries since an ISO 8601 time or a duration ago (e.g. 2h)."
        ),
    ] = ""
    until: Annotated[
        str,
        typer.Option(metavar="TIME", help="Show entries until an ISO 8601 time or a duration ago."),
    ] = ""
    user: Annotated[
        str, typer.Option(help="Filter by a substring of the user or impersonated user.")
    ] = ""
    source: Annotated[str, typer.Option(help="Filter by client IP address, or 'local'.")] = ""
    verb: Annotated[str, typer.Option(help="Filter by verb (e.g. apply, remove, exec).")] = ""
    object: Annotated[
        str,
        typer.Option(
            help="Filter by a substring of KIND/NAME, the verb or the details (e.g. secret/shop_)."
        ),
    ] = ""
    outcome: Annotated[str, typer.Option(metavar="|".join(OUTCOMES), help="Filter by outcome.")] = (
        ""
    )
    limit: Annotated[
        int,
        typer.Option(
            min=1, max=LIMIT_MAX, help="Maximum number of entries to show; the newest are kept."
        ),
    ] = LIMIT_DEFAULT
    output: FormatOption = Format.TABLE


def _user(entry: AuditEntry) -> str:
    return f"{entry.user} as {entry.impersonated_user}" if entry.impersonated_user else entry.user


def _shortened(texts: Sequence[str]) -> str:
    more = ", ..." if len(texts) > TEXTS_SHOWN else ""
    return ", ".join(texts[:TEXTS_SHOWN]) + more


_COLUMNS: Columns[AuditEntry] = {
    "TIME": lambda entry: time.format_timestamp(entry.at_ms),
    "USER": _user,
    "SOURCE": lambda entry: entry.source,
    "VERB": lambda entry: entry.verb + (" (dry run)" if entry.dry_run else ""),
    "OBJECT": lambda entry: _shortened(entry.objects),
    "OUTCOME": lambda entry: enum_value_name(AuditOutcome.DESCRIPTOR, entry.outcome),
    "MESSAGE": lambda entry: entry.error or _shortened(entry.details),
}


@app.command()
@with_flags
def audit(flags: AuditFlags) -> None:
    """Search the audit logs of all managers. The newest entry is printed last."""
    query = AuditQuery(
        since_ms=time.past_ms(flags.since) if flags.since else 0,
        until_ms=time.past_ms(flags.until) if flags.until else 0,
        user=flags.user,
        source=flags.source,
        verb=flags.verb,
        object=flags.object,
        outcome=parse_choice(OUTCOMES, flags.outcome, "--outcome") if flags.outcome else None,
        limit=flags.limit,
    )
    with SyncClient.connect() as client:
        found = client.audit_entries(query)
    render.show(found.entries, _COLUMNS, flags.output, plain)
    for warning in found.warnings:
        render.warn(warning)
    if found.truncated:
        render.warn("older entries also match; raise --limit or use --until")
