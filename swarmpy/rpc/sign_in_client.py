"""The client side of a sign-in on a manager's cluster port, which needs no client certificate."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from typing import Final

from cryptography import x509

from swarmpy.core.auth.sso import FRAME_MAX_BYTES
from swarmpy.errors import PermissionDenied, Unavailable, error_classes
from swarmpy.pb.join_pb2 import JoinOffer
from swarmpy.pb.sign_in_pb2 import SignInRequest, SignInResponse
from swarmpy.rpc.cluster_port import SIGN_IN_PROTOCOL
from swarmpy.rpc.dial import close_connection
from swarmpy.rpc.frames import read_frame, write_frame
from swarmpy.rpc.join_client import dial_join
from swarmpy.security.certificates import digest_of
from swarmpy.security.tls import verify_manager
from swarmpy.security.trust import is_issued_by

TIMEOUT_S: Final = 40.0


async def send_step(
    addresses: Sequence[str], ca_digests: Collection[str], request: SignInRequest, now_s: float
) -> tuple[str, SignInResponse]:
    """Send one step to the first manager that can serve it, and return its address and response.

    Nothing is sent to a server whose certificate is not from one of the CAs.

    Raises:
        Unavailable: no manager responded, or the swarm has no leader.
        SwarmPyError: the server is not a manager of that swarm, or it refused the step.
    """
    *others, last = addresses
    for address in others:
        try:
            return address, await _exchange(address, ca_digests, request, now_s)
        except Unavailable:
            continue
    return last, await _exchange(last, ca_digests, request, now_s)


async def _exchange(
    address: str, ca_digests: Collection[str], request: SignInRequest, now_s: float
) -> SignInResponse:
    try:
        async with asyncio.timeout(TIMEOUT_S):
            reader, writer, leaf_der = await dial_join(address, SIGN_IN_PROTOCOL)
            try:
                _verify(address, await read_frame(reader, JoinOffer), ca_digests, leaf_der, now_s)
                await write_frame(writer, request)
                response = await read_frame(reader, SignInResponse, FRAME_MAX_BYTES)
            finally:
                await close_connection(writer)
    except (OSError, asyncio.IncompleteReadError) as error:
        raise Unavailable(f"the manager {address} did not respond", remedy="try again") from error
    if response.error:
        error_class = error_classes().get(response.error_class, PermissionDenied)
        raise error_class(response.error, remedy=response.remedy)
    return response


def _verify(
    address: str, offer: JoinOffer, ca_digests: Collection[str], leaf_der: bytes, now_s: float
) -> None:
    leaf = x509.load_der_x509_certificate(leaf_der)
    for root in filter(None, (offer.ca_certificate_pem, offer.other_ca_certificate_pem)):
        if digest_of(root) in ca_digests and is_issued_by(leaf, root):
            verify_manager(root, digest_of(root), leaf_der, now_s)
            return
    raise PermissionDenied(
        f"the server at {address} belongs to another swarm, or the swarm has replaced its CA",
        remedy="ask an administrator for the login command that swarmpy sso show prints",
    )
