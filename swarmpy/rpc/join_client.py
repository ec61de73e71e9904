"""The client side of a join. The node verifies the swarm before it sends the token's secret.

joining node                                        manager
| ---- TLS, unverified, "swarmpy-join/1" -----------> |
| <--- JoinOffer: the CA certificate ---------------- |
check that its digest matches the token and that
it signed the server's manager certificate
| ---- JoinRequest: the secret and a CSR -----------> |
| <--- JoinResponse: the node's certificate --------- |
"""

import asyncio
import ssl
from typing import Final

from cryptography import x509

from swarmpy.core.cluster.capabilities import CAPABILITIES
from swarmpy.core.cluster.protocol_versions import SUPPORTED, to_wire
from swarmpy.errors import (
    InvalidInput,
    PermissionDenied,
    TokenRefused,
    Unavailable,
    error_classes,
)
from swarmpy.pb.join_pb2 import JoinOffer, JoinRequest, JoinResponse
from swarmpy.rpc.cluster_port import JOIN_PROTOCOL
from swarmpy.rpc.dial import close_connection, open_tls
from swarmpy.rpc.frames import read_frame, write_frame
from swarmpy.rpc.stream_pair import streams_of
from swarmpy.security.certificates import digest_of, new_key_and_csr, read_certificate
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.possession import sign_request
from swarmpy.security.tls import verify_manager
from swarmpy.security.tls_context import join_context
from swarmpy.security.tokens import parse
from swarmpy.security.trust import is_issued_by, split_roots

JOIN_TIMEOUT_S: Final = 30.0
"""A manager needs a second or two to reach the leader and commit."""


async def join(
    address: str,
    token_text: str,
    csr_pem: bytes,
    now_ms: int,
    gossip_address: str = "",
    *,
    nat: tuple[str, str] = ("", ""),
) -> JoinResponse:
    """Request a node certificate from the manager whose cluster port is at `address`.

    `now_ms` is this host's time. Managers reject a clock that is far from their own. The
    manager tries to connect to `gossip_address`, and returns a failure in `connect_error`.

    `nat` is the advertised and the private address of a node that needs tunnels through NAT.

    Returns: a successful response with the CA certificate filled in.

    Raises:
        TokenRefused: the token is malformed, for another swarm, unknown, expired or used up.
        InvalidInput: the address or this host's clock is wrong.
        PermissionDenied: the server is a worker or an impostor.
        Unavailable: there was no response in time, or the swarm has no leader.
    """
    token = parse(token_text)
    request = JoinRequest(
        token_id=token.token_id, secret=token.secret, csr_pem=csr_pem, now_ms=now_ms
    )
    request.gossip_address = gossip_address
    request.nat_address, request.private_address = nat
    return await _exchange(address, [token.ca_digest], request)


async def rejoin(
    address: str, identity: NodeIdentity, now_ms: int, token_text: str = ""
) -> tuple[NodeIdentity, JoinResponse]:
    """Get an existing node a new key and certificate by proving possession of its current key.

    The current certificate may have expired. Past the swarm's grace period this takes a token
    that was created for this node.

    Raises:
        PermissionDenied: the node was removed, or the grace period is over.
        WrongState: the leader refuses this version, or the clocks are too far apart.
        TokenRefused, InvalidInput, Unavailable: as `join`.
    """
    key_pem, csr_pem = new_key_and_csr()
    ca_digests = [digest_of(root) for root in split_roots(identity.ca_certificate_pem)]
    request = JoinRequest(
        csr_pem=csr_pem,
        now_ms=now_ms,
        expired_certificate_pem=identity.certificate_pem,
        csr_signature=sign_request(identity.key_pem, csr_pem),
    )
    if token_text:
        token = parse(token_text)
        if token.ca_digest not in ca_digests:
            raise TokenRefused(
                "this token is for another swarm, not the one this node belongs to",
                remedy=f"on a manager of its swarm: swarmpy token create --node {identity.node_id}",
            )
        request.token_id, request.secret = token.token_id, token.secret
    response = await _exchange(address, ca_digests, request)
    renewed = NodeIdentity.read(response.certificate_pem, key_pem, response.ca_certificate_pem)
    return renewed, response


async def _exchange(address: str, ca_digests: list[str], request: JoinRequest) -> JoinResponse:
    try:
        async with asyncio.timeout(JOIN_TIMEOUT_S):
            reader, writer, leaf_der = await dial_join(address)
            try:
                return await _run_protocol(reader, writer, leaf_der, ca_digests, request)
            finally:
                await close_connection(writer)
    except TimeoutError as error:
        raise _interrupted(address, f"no response within {JOIN_TIMEOUT_S:g} s") from error
    except (OSError, asyncio.IncompleteReadError) as error:
        raise _interrupted(address, "the manager closed the connection") from error


async def dial_join(address: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter, bytes]:
    """Connect without verifying the server. Also return its DER certificate for `verify_manager`.

    Raises:
        Unavailable: the connection failed, or the server does not support the join protocol.
    """
    context = join_context(JOIN_PROTOCOL)
    transport = await open_tls(address, context, JOIN_PROTOCOL, None, safe_mss=True)
    tls: ssl.SSLObject = transport.get_extra_info("ssl_object")
    leaf_der = tls.getpeercert(binary_form=True)
    assert leaf_der, "a TLS server always presents a certificate"
    return *streams_of(transport), leaf_der


async def _run_protocol(
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    leaf_der: bytes,
    ca_digests: list[str],
    request: JoinRequest,
) -> JoinResponse:
    offer = await read_frame(reader, JoinOffer)
    root = _pinned_root(offer, ca_digests, leaf_der)
    if root is None and not request.token_id:
        raise Unavailable(
            "the manager at this address belongs to another swarm",
            remedy="check the address; if this node was removed and the CA was rotated since: "
            "delete its swarm state with swarmpy leave --force, then join again",
        )
    verify_manager(
        root or offer.ca_certificate_pem,
        digest_of(root) if root else ca_digests[0],
        leaf_der,
        request.now_ms / 1000,
    )
    request.protocols.extend(to_wire(SUPPORTED))
    request.capabilities.extend(sorted(CAPABILITIES))
    await write_frame(writer, request)
    response = await read_frame(reader, JoinResponse)
    if response.error:
        error_class = error_classes().get(response.error_class, TokenRefused)
        raise error_class(response.error, remedy=response.remedy)
    response.ca_certificate_pem = response.trusted_pem or offer.ca_certificate_pem
    _check_issued(response.certificate_pem, request.csr_pem, response.ca_certificate_pem)
    return response


def _pinned_root(offer: JoinOffer, ca_digests: list[str], leaf_der: bytes) -> bytes | None:
    """Return the offered root to verify the manager with, or None if this node pins none of them.

    Raises:
        Unavailable: during a CA rotation, the manager's certificate is not from a pinned root.
    """
    offered = filter(None, (offer.ca_certificate_pem, offer.other_ca_certificate_pem))
    pinned = [root for root in offered if digest_of(root) in ca_digests]
    if not pinned or not offer.other_ca_certificate_pem:
        return next(iter(pinned), None)
    leaf = x509.load_der_x509_certificate(leaf_der)
    for root in pinned:
        if is_issued_by(leaf, root):
            return root
    raise Unavailable(
        "the swarm is rotating its CA, and this manager's certificate is not from the CA that "
        "the token or this node trusts",
        remedy="try again in a few seconds; if that fails, get a new token: swarmpy token create",
    )


def _check_issued(certificate_pem: bytes, csr_pem: bytes, ca_pem: bytes) -> None:
    certificate = read_certificate(certificate_pem)
    if not is_issued_by(certificate, ca_pem):
        raise PermissionDenied("the manager returned a certificate signed by another CA")
    if certificate.public_key() != x509.load_pem_x509_csr(csr_pem).public_key():
        raise InvalidInput("the manager returned a certificate that does not match this node's key")


def _interrupted(address: str, reason: str) -> Unavailable:
    return Unavailable(
        f"joining through {address} was interrupted: {reason}",
        remedy="try again; if the token is now used up, create another on a manager: "
        "swarmpy token create",
    )
