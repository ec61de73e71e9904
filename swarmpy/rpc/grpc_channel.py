"""gRPC channels to managers over mutual TLS 1.3, and the limits shared with the server."""

from typing import TYPE_CHECKING, Final

import grpc

from swarmpy.security.names import MANAGER_NAME

if TYPE_CHECKING:
    from swarmpy.security.node_identity import NodeIdentity

REQUEST_MAX_BYTES: Final = 48 << 20
"""Above the largest valid stack. Only callers with a certificate of the swarm, or with access to
the local socket, can send a request; joining nodes are limited by rpc/frames.py.
"""
RESPONSE_MAX_BYTES: Final = 1 << 30
"""Responses come from a manager and can hold a whole swarm, such as every config version."""
METADATA_MAX_BYTES: Final = 64 * 1024
"""Errors are sent in metadata, and a long message exceeds gRPC's default limit of 8 KiB."""

METADATA: Final[list[tuple[str, int]]] = [
    ("grpc.max_metadata_size", METADATA_MAX_BYTES),
    ("grpc.absolute_max_metadata_size", METADATA_MAX_BYTES),
]
KEEPALIVE: Final[list[tuple[str, int]]] = [
    # A host that loses power does not close its connections. They time out after 10 + 5 s.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
    # Disable window-sizing pings, which gRPC would send with every message of a session.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 1 << 20),
]
_CHANNEL: Final[list[tuple[str, int]]] = [
    ("grpc.max_send_message_length", REQUEST_MAX_BYTES),
    ("grpc.max_receive_message_length", RESPONSE_MAX_BYTES),
    *METADATA,
    *KEEPALIVE,
    # A frozen process still acknowledges TCP segments, and gRPC would wait 60 s for its ping reply.
    ("grpc.http2.ping_timeout_ms", 5_000),
    ("grpc.keepalive_permit_without_calls", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 2_000),
    ("grpc.use_local_subchannel_pool", 1),  # a new channel handshakes with the new certificate
    ("grpc.enable_http_proxy", 0),  # nodes reach each other directly
]


def channel_to(address: str, identity: NodeIdentity) -> grpc.aio.Channel:
    """Return a channel to a manager. The server must present a manager certificate."""
    credentials = grpc.ssl_channel_credentials(
        identity.ca_certificate_pem, identity.key_pem, identity.certificate_pem
    )
    options = [*_CHANNEL, ("grpc.ssl_target_name_override", MANAGER_NAME)]
    return grpc.aio.secure_channel(address, credentials, options=options)
