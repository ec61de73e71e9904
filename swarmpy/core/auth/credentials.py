"""The records of an account's credentials: which are kept, and which are revoked."""

import re
from collections.abc import Iterable
from typing import Final

from swarmpy.errors import InvalidInput, WrongState
from swarmpy.pb.objects_pb2 import Account, Credential

ID_DIGITS: Final = 40
"""A serial number has at most 20 bytes (RFC 5280)."""
SHORTEST_SERIAL_DIGITS: Final = 32
"""Serial numbers are 159 random bits, so anything shorter is a prefix or a typing error."""
ACTIVE_MAX: Final = 256
REVOKED_MAX: Final = 1024
NEW_CREDENTIAL: Final = (
    "with single sign-on, run swarmpy login; otherwise ask an administrator for another credential"
)
"""The remedy for a credential that is no longer valid."""
INVITATION_PREFIX: Final = "invitation"
"""With an account's id, the subject of an invitation's certificate. No account has such an id, so
every API treats the certificate like one of a deleted account.
"""


def credential_id(serial_number: int) -> str:
    return f"{serial_number:0{ID_DIGITS}x}"


def parse_id(text: str) -> str:
    """Normalize a serial number or a prefix of one, also as OpenSSL prints it.

    Raises:
        InvalidInput: it is not hexadecimal.
    """
    digits = text.strip().lower().removeprefix("serial=").replace(":", "")
    if not re.fullmatch(f"[0-9a-f]{{1,{ID_DIGITS}}}", digits):
        raise InvalidInput(
            f"invalid credential id {text[:100]!r}: expected up to {ID_DIGITS} hex digits",
            remedy="swarmpy credential ls shows the ids",
        )
    return digits


def unexpired(records: Iterable[Credential], now_ms: int) -> list[Credential]:
    return [record for record in records if record.expires_at_ms >= now_ms]


def is_revoked(account: Account, serial: str) -> bool:
    return any(record.id == serial and record.revoked_at_ms for record in account.credentials)


def with_issued(records: Iterable[Credential], new: Credential, now_ms: int) -> list[Credential]:
    """Return the records with a new one.

    Past the limit, the record that expires first is dropped. Its certificate stays valid, and
    can be revoked by serial number. A revocation is never dropped before it expires.
    """
    kept = unexpired(records, now_ms)
    active = [record for record in kept if not record.revoked_at_ms]
    if len(active) >= ACTIVE_MAX:
        kept.remove(min(active, key=lambda record: record.expires_at_ms))
    return [*kept, new]


def with_revoked(
    records: Iterable[Credential], revoked: Credential, now_ms: int
) -> list[Credential]:
    """Return the records with `revoked` in place of the one with its id, or added.

    Raises:
        WrongState: the account has too many revoked credentials.
    """
    kept = {record.id: record for record in unexpired(records, now_ms)} | {revoked.id: revoked}
    if sum(bool(record.revoked_at_ms) for record in kept.values()) > REVOKED_MAX:
        raise WrongState(
            f"this account already has {REVOKED_MAX} revoked credentials that have not expired",
            remedy="delete the account and create it again, which invalidates all its credentials",
        )
    return list(kept.values())
