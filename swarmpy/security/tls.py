"""Verifies that a joining node is connected to a manager of the swarm that issued its token."""

import datetime as dt

from cryptography import x509
from cryptography.exceptions import InvalidSignature

from swarmpy.errors import InvalidInput, PermissionDenied, TokenRefused
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.security.certificates import digest_of, read_certificate, subject_of


def verify_manager(ca_pem: bytes, ca_digest: str, leaf_der: bytes, now_s: float) -> None:
    """Check that the server in a TLS handshake is a manager of the swarm in a join token.

    Args:
        ca_pem: the CA certificate that the server presented.
        ca_digest: the CA digest in the token.
        leaf_der: the server's certificate from the handshake.
        now_s: this host's time, in seconds since the Unix epoch.

    Raises:
        TokenRefused: the server belongs to another swarm.
        PermissionDenied: the server is not a manager, or its certificate is not signed by the CA.
        InvalidInput: its certificate is not valid now, probably because the local clock is wrong.
    """
    ca = read_certificate(ca_pem)
    if digest_of(ca_pem) != ca_digest:
        raise TokenRefused(
            "the join token is for a different swarm than the one at this address",
            remedy="check the address, or create a token on one of that swarm's managers: "
            "swarmpy token create (a CA rotation invalidates earlier tokens)",
        )
    leaf = x509.load_der_x509_certificate(leaf_der)
    try:
        leaf.verify_directly_issued_by(ca)
    except (InvalidSignature, ValueError, TypeError) as error:
        raise PermissionDenied(
            "server certificate is not signed by the cluster CA",
            remedy="join through another manager, and find out what is listening at this address",
        ) from error
    if subject_of(leaf).role != NODE_ROLE_MANAGER:
        raise PermissionDenied(
            "the node at this address is a worker", remedy="join through a manager's address"
        )
    _check_dates(leaf, now_s)


def _check_dates(leaf: x509.Certificate, now_s: float) -> None:
    now = dt.datetime.fromtimestamp(now_s, dt.UTC)
    if not leaf.not_valid_before_utc <= now <= leaf.not_valid_after_utc:
        raise InvalidInput(
            f"the manager's certificate is valid from {leaf.not_valid_before_utc:%F %T} to "
            f"{leaf.not_valid_after_utc:%F %T} UTC, but this host's time is {now:%F %T}",
            remedy="set this host's clock (timedatectl set-ntp true) and try again; if the "
            "clock is right, upgrade and restart that manager, which renews its certificate",
        )
