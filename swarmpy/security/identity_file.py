"""The format of `node.pem`: a private key, its certificate, and the trusted CA certificates.

    version 1   the key is a plain `PRIVATE KEY` block (account credentials, older nodes)
    version 2   the key is a `SWARMPY SEALED KEY V2` block: a SealedFile under the node's keys

The certificates are never encrypted, so a locked node still knows its id and role.
"""

import base64
import re
from dataclasses import dataclass, field
from typing import Final

from swarmpy.errors import InvalidInput

VERSION: Final = 2
_SEALED_LABEL: Final = b"SWARMPY SEALED KEY V"
PEM_BLOCK: Final = re.compile(rb"-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \1-----\n?", re.DOTALL)


@dataclass(frozen=True, slots=True)
class IdentityParts:
    """The blocks of an identity file. Exactly one of `key_pem` and `sealed_key` is set."""

    certificate_pem: bytes
    ca_certificate_pem: bytes
    key_pem: bytes = field(default=b"", repr=False)
    sealed_key: bytes = field(default=b"", repr=False)


def split(data: bytes) -> IdentityParts:
    """Parse an identity file. Raises InvalidInput."""
    blocks = list(PEM_BLOCK.finditer(data))
    keys = [b for b in blocks if b[1].endswith(b"PRIVATE KEY") or b[1].startswith(_SEALED_LABEL)]
    certificates = [block[0] for block in blocks if block[1] == b"CERTIFICATE"]
    if len(keys) != 1 or len(certificates) < 2:
        raise InvalidInput(
            "expected a key, its certificate and the CA certificate",
            remedy="copy the file again, or issue another: swarmpy kubectl create token ACCOUNT",
        )
    key, certificate, roots = keys[0], certificates[0], b"".join(certificates[1:])
    if not key[1].startswith(_SEALED_LABEL):
        return IdentityParts(certificate, roots, key_pem=key[0])
    version = key[1].removeprefix(_SEALED_LABEL).decode()
    if version != str(VERSION):
        raise InvalidInput(
            f"it was written by a newer swarmpy (format {version})",
            remedy="install the version of swarmpy that wrote it, or a newer one",
        )
    try:
        sealed = base64.b64decode(key[2])
    except ValueError as error:
        raise InvalidInput("the sealed key is not valid base64") from error
    if not sealed:
        raise InvalidInput("the sealed key is empty")
    return IdentityParts(certificate, roots, sealed_key=sealed)


def sealed_block(sealed_key: bytes) -> bytes:
    """Return the PEM block for a sealed key."""
    label = b"%s%d" % (_SEALED_LABEL, VERSION)
    return b"-----BEGIN %s-----\n%s-----END %s-----\n" % (
        label,
        base64.encodebytes(sealed_key),
        label,
    )
