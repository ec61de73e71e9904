"""gRPC channels to managers: mutual TLS 1.3, and limits that both ends keep."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import grpc

from swarmpy.security.names import MANAGER_NAME

if TYPE_CHECKING:
    from swarmpy.security.node_identity import NodeIdentity

REQUEST_MAX_BYTES: Final = 4 * 1024 * 1024
"""The largest request, a stack, comes from a manifest of at most 1 MiB with its configs. The
bound keeps a caller from filling our memory."""
ANSWER_MAX_BYTES: Final = 64 * 1024 * 1024
"""Answers are ours, and may hold a whole swarm: 20,000 tasks of 2 KiB and more."""
METADATA_MAX_BYTES: Final = 64 * 1024
"""Errors travel in metadata. gRPC's own bound, 8 KiB, is less than a long message takes."""

METADATA: Final[list[tuple[str, int]]] = [
    ("grpc.max_metadata_size", METADATA_MAX_BYTES),
    ("grpc.absolute_max_metadata_size", METADATA_MAX_BYTES),
]
KEEPALIVE: Final[list[tuple[str, int]]] = [
    # A host that loses power says no goodbye: 10 + 5 s later its connections are given up.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
    # No other pings: to find the best window gRPC would send one with each message of a session.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 1 << 20),
]
_CHANNEL: Final[list[tuple[str, int]]] = [
    ("grpc.max_send_message_length", REQUEST_MAX_BYTES),
    ("grpc.max_receive_message_length", ANSWER_MAX_BYTES),
    *METADATA,
    *KEEPALIVE,
    # A frozen process still acknowledges TCP segments, and gRPC would wait 60 s for its ping reply.
    ("grpc.http2.ping_timeout_ms", 5_000),
    # Older managers close a connection after three pings without a response between them.
    ("grpc.keepalive_permit_without_calls", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 2_000),
    ("grpc.use_local_subchannel_pool", 1),  # a new channel shakes hands with the new certificate
    ("grpc.enable_http_proxy", 0),  # nodes reach each other directly
]


def channel_to(address: str, identity: NodeIdentity) -> grpc.aio.Channel:
    """Return a channel to a manager; nobody without a manager's certificate is talked to."""
    credentials = grpc.ssl_channel_credentials(
        identity.ca_certificate_pem, identity.key_pem, identity.certificate_pem
    )
    options = [*_CHANNEL, ("grpc.ssl_target_name_override", MANAGER_NAME)]
    return grpc.aio.secure_channel(address, credentials, options=options)
