"""Invitations, which an administrator passes to a new user.

    SWMINV-1-<base64url of a zlib-compressed InvitationContent>

An invitation holds the swarm's roots and a client certificate that can make one call, once:
AcceptInvitation. Both sides are therefore authenticated by TLS before anything is sent, and the
user needs no port other than the API's. The managers store only the certificate's serial number.
"""

import base64
import re
import zlib
from dataclasses import dataclass
from typing import Final, Self

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from google.protobuf.message import DecodeError

from swarmpy.errors import InvalidInput
from swarmpy.pb.users_pb2 import InvitationContent
from swarmpy.security.certificates import read_certificate
from swarmpy.security.keys import pem_of_key, read_key
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.trust import split_roots

FORMAT_VERSION: Final = 1
CONTENT_MAX_BYTES: Final = 16 * 1024
_PATTERN: Final = re.compile(r"SWMINV-([0-9]{1,4})-(.*)")
_REMEDY: Final = "copy the whole invitation again, or ask for a new one: swarmpy user add"


@dataclass(frozen=True, slots=True)
class Invitation:
    """A parsed invitation. Its names are informational; the managers decide."""

    name: str
    namespace: str
    addresses: tuple[str, ...]
    """The "host:port" of the managers' APIs."""
    identity: NodeIdentity
    """What to connect with. It trusts only the swarm's CA, and expires with the invitation."""

    @property
    def text(self) -> str:
        identity = self.identity
        content = InvitationContent(
            name=self.name,
            namespace=self.namespace,
            addresses=self.addresses,
            roots_der=map(_der, split_roots(identity.ca_certificate_pem)),
            certificate_der=_der(identity.certificate_pem),
            secret=read_key(identity.key_pem).private_numbers().private_value.to_bytes(32, "big"),
        )
        encoded = base64.urlsafe_b64encode(zlib.compress(content.SerializeToString(), 9))
        return f"SWMINV-{FORMAT_VERSION}-{encoded.decode().rstrip('=')}"

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse an invitation, ignoring the line breaks that a mail program adds.

        Raises:
            InvalidInput: it is malformed, incomplete or of a newer format.
        """
        match = _PATTERN.fullmatch("".join(text.split()))
        if match is None:
            raise InvalidInput("invalid invitation: it must start with SWMINV-1-", remedy=_REMEDY)
        if int(match[1]) > FORMAT_VERSION:
            raise InvalidInput(
                "this invitation has a newer format than this version of swarmpy supports",
                remedy="install the version of swarmpy that the managers run",
            )
        try:
            content = InvitationContent.FromString(_decompress(match[2]))
            key = ec.derive_private_key(int.from_bytes(content.secret, "big"), ec.SECP256R1())
            identity = NodeIdentity.read(
                _pem(content.certificate_der),
                pem_of_key(key),
                b"".join(map(_pem, content.roots_der)),
            )
        except (ValueError, zlib.error, DecodeError, UnsupportedAlgorithm, InvalidInput) as error:
            raise InvalidInput(
                "this invitation is incomplete or corrupted", remedy=_REMEDY
            ) from error
        return cls(content.name, content.namespace, tuple(content.addresses), identity)


def _decompress(encoded: str) -> bytes:
    stream = zlib.decompressobj()
    data = stream.decompress(base64.urlsafe_b64decode(f"{encoded}=="), CONTENT_MAX_BYTES)
    if not stream.eof:
        raise ValueError("the content is truncated or too long")
    return data


def _der(pem: bytes) -> bytes:
    return read_certificate(pem).public_bytes(Encoding.DER)


def _pem(der: bytes) -> bytes:
    return x509.load_der_x509_certificate(der).public_bytes(Encoding.PEM)
