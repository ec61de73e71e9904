"""The audit trail of all managers, newest first."""

from swarmpy.core.model.enums import enum_value_name
from swarmpy.dashboard.views import Json, View, ViewContext
from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.pb.audit_pb2 import AuditEntry, AuditOutcome, AuditQuery

PAGE_SIZE = 100
REFRESH_S = 5.0


async def audit(ctx: ViewContext) -> Json:
    """The managers apply the filters, so they search the whole log."""
    if not await ctx.permissions.is_admin():  # a denied call would be audited on every retry
        raise PermissionDenied("you may not read the audit log", remedy="it needs cluster-admin")
    params = ctx.params
    query = AuditQuery(
        user=params.text("user", ""),
        object=params.text("object", ""),
        until_ms=params.number("until_ms", 0),
        limit=PAGE_SIZE,
    )
    if outcome := params.text("outcome", ""):
        try:
            query.outcome = AuditOutcome.Value(f"AUDIT_OUTCOME_{outcome.upper()}")
        except ValueError:
            raise InvalidInput(f"invalid outcome {outcome!r}") from None
    found = await ctx.client.audit_entries(query)
    return {
        "rows": [_row(entry) for entry in reversed(found.entries)],
        "has_older": found.truncated,
        "warnings": list(found.warnings),
    }


def _row(entry: AuditEntry) -> Json:
    return {
        "at_ms": entry.at_ms,
        "user": entry.user,
        "impersonated": entry.impersonated_user,
        "verb": f"{entry.verb} (dry run)" if entry.dry_run else entry.verb,
        "objects": list(entry.objects),
        "details": list(entry.details),
        "outcome": enum_value_name(AuditOutcome.DESCRIPTOR, entry.outcome),
        "error": entry.error,
        "source": entry.source,
        "api": entry.api,
    }


VIEWS = {"audit": View(audit, refresh_s=REFRESH_S)}
