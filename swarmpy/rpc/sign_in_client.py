"""The client side of a sign-in on a manager's cluster port, which needs no client certificate.

It uses asyncio's own TLS, because unlike a joining node, the client may run on any system.
"""

import asyncio
import ssl
from collections.abc import Collection, Sequence
from typing import Final

from cryptography import x509

from swarmpy.core.auth.sso import FRAME_MAX_BYTES, SIGN_IN_PROTOCOL
from swarmpy.errors import PermissionDenied, Unavailable, error_classes
from swarmpy.pb.join_pb2 import JoinOffer
from swarmpy.pb.sign_in_pb2 import SignInRequest, SignInResponse
from swarmpy.rpc.address import split_address
from swarmpy.rpc.frames import read_frame, write_frame
from swarmpy.security.certificates import digest_of
from swarmpy.security.tls import verify_manager
from swarmpy.security.trust import is_issued_by

CONNECT_TIMEOUT_S: Final = 5.0
TIMEOUT_S: Final = 40.0
CHECK_ADDRESS: Final = "check that this is a manager's cluster port, and that you can reach it"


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
    reader, writer = await _connect(address)
    try:
        tls: ssl.SSLObject = writer.get_extra_info("ssl_object")
        leaf_der = tls.getpeercert(binary_form=True)
        if tls.selected_alpn_protocol() != SIGN_IN_PROTOCOL or not leaf_der:
            raise Unavailable(f"the server at {address} offers no sign-in", remedy=CHECK_ADDRESS)
        async with asyncio.timeout(TIMEOUT_S):
            _verify(address, await read_frame(reader, JoinOffer), ca_digests, leaf_der, now_s)
            await write_frame(writer, request)
            response = await read_frame(reader, SignInResponse, FRAME_MAX_BYTES)
    except (OSError, asyncio.IncompleteReadError) as error:
        raise Unavailable(f"the manager {address} did not respond", remedy="try again") from error
    finally:
        writer.transport.abort()
    if response.error:
        error_class = error_classes().get(response.error_class, PermissionDenied)
        raise error_class(response.error, remedy=response.remedy)
    return response


async def _connect(address: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """The server is not verified yet, because the client knows only the digest of its CA."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols([SIGN_IN_PROTOCOL])
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            return await asyncio.open_connection(*split_address(address), ssl=context)
    except (OSError, UnicodeError) as error:  # the latter for a malformed host name
        reason = str(error) or "no response"
        raise Unavailable(f"cannot connect to {address}: {reason}", remedy=CHECK_ADDRESS) from error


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
