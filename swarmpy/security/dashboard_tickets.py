"""Signed dashboard tickets: the codes in login links, and session cookies.

A ticket is "1.PAYLOAD.MAC". The key is derived from the CA key, so every manager can verify a
ticket without a lookup, and no further secret is stored.
"""

import base64
import hmac
import json
from typing import Final, NamedTuple

from swarmpy.errors import PermissionDenied

FORMAT: Final = "1"
LINK: Final = "link"
SESSION: Final = "session"


class Ticket(NamedTuple):
    kind: str
    id: str
    credential: str
    """The encoded credential whose rights it gives. For an administrator it names no account."""
    expires_at_s: int


def signing_key(ca_key_pem: bytes, epoch: str) -> bytes:
    return hmac.digest(ca_key_pem, f"swarmpy dashboard {epoch}".encode(), "sha256")


def sign_ticket(ticket: Ticket, key: bytes) -> str:
    text = f"{FORMAT}.{_encode(json.dumps(ticket, separators=(',', ':')).encode())}"
    return f"{text}.{_mac(key, text)}"


def verify_ticket(text: str, key: bytes, now_s: float) -> Ticket:
    """Return a ticket's content. Raises PermissionDenied if it is forged or has expired."""
    signed, _, mac = text.rpartition(".")
    if not (text.isascii() and hmac.compare_digest(mac, _mac(key, signed))):
        raise PermissionDenied("this link or session is not valid")
    version, _, payload = signed.partition(".")
    if version != FORMAT:
        raise PermissionDenied("this link or session is from another version")
    ticket = Ticket(*json.loads(base64.urlsafe_b64decode(payload + "==")))
    if ticket.expires_at_s <= now_s:
        raise PermissionDenied(f"this {ticket.kind} has expired")
    return ticket


def csrf_token(ticket: Ticket, key: bytes) -> str:
    """Return the second secret of a session, which the page sends along with the cookie."""
    return _mac(key, f"csrf {ticket.id}")


def _mac(key: bytes, text: str) -> str:
    return _encode(hmac.digest(key, text.encode(), "sha256"))


def _encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()
