"""Checks dashboard login links and sessions against the store. Any manager can do so."""

from dataclasses import dataclass
from typing import Final

from swarmpy.core.auth.audit import ADMINISTRATOR
from swarmpy.errors import PermissionDenied
from swarmpy.manager.auth.credential_check import require_valid
from swarmpy.manager.auth.rbac import user_of
from swarmpy.manager.auth.service_accounts import account_with_id
from swarmpy.rpc.peer import PeerCertificate
from swarmpy.security.dashboard_tickets import (
    LINK,
    Ticket,
    csrf_token,
    sign_ticket,
    signing_key,
    verify_ticket,
)
from swarmpy.store.view import View

LINK_TTL_S: Final = 300
SESSION_TTL_S: Final = 12 * 3600


@dataclass(frozen=True, slots=True)
class ValidTicket:
    text: str
    ticket: Ticket
    credential: PeerCertificate
    user: str
    csrf_token: str


def issue_ticket(
    view: View, kind: str, ticket_id: str, credential: PeerCertificate, now_s: float
) -> ValidTicket:
    """Return a new ticket, which expires no later than its credential. Raises PermissionDenied."""
    expires_at_s = int(now_s) + (LINK_TTL_S if kind == LINK else SESSION_TTL_S)
    expires_at_s = min(expires_at_s, credential.expires_at_s or expires_at_s)
    ticket = Ticket(kind, ticket_id, credential.encode(), expires_at_s)
    return check_ticket(view, sign_ticket(ticket, _key(view)), now_s)


def check_ticket(view: View, text: str, now_s: float) -> ValidTicket:
    """Raise PermissionDenied unless both the ticket and the credential behind it are valid."""
    key = _key(view)
    ticket = verify_ticket(text, key, now_s)
    if ticket.id in view.cluster.dashboard_tickets.revoked:
        is_link = ticket.kind == LINK
        raise PermissionDenied(
            "this link was already used" if is_link else "this session has ended"
        )
    credential = PeerCertificate.decode(ticket.credential)
    require_valid(view, credential)
    user = ADMINISTRATOR
    if credential.account_id:
        account = account_with_id(view, credential.account_id)
        if account is None:
            raise PermissionDenied(f"the account of this {ticket.kind} no longer exists")
        user = user_of(view, account)
    return ValidTicket(text, ticket, credential, user, csrf_token(ticket, key))


def _key(view: View) -> bytes:
    for cluster in view.clusters:
        if cluster.spec.dashboard.enabled:
            return signing_key(cluster.ca_key_pem, cluster.dashboard_tickets.epoch)
    raise PermissionDenied("the dashboard is not enabled")
