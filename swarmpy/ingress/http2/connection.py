"""HTTP/2 framing, shared by downstream and upstream connections.

ngh2 wraps nghttp2, which detects floods of resets, CONTINUATION frames, settings and pings.
"""

import contextlib
import struct
from socket import SocketType
from typing import Final

import ngh2
from ngh2.events import Event, StreamClosed, StreamReset

from swarmpy.core.routes.refusals import FIELDS_MAX, HTTP2_HEAD_MAX_BYTES
from swarmpy.ingress.http1.response import HEAD_MAX_BYTES
from swarmpy.ingress.worker.connection import Connection
from swarmpy.ingress.worker.loop import Loop
from swarmpy.ingress.worker.tls import TlsSession

STREAM_END_EVENTS: Final = (StreamClosed, StreamReset)
STREAMS_MAX: Final = 256
WINDOW_BYTES: Final = 256 << 10
"""Flow-control window of one stream."""
CLIENT_WINDOW_BYTES: Final = 4 << 20
"""Flow-control window of a client's connection."""
UPSTREAM_WINDOW_BYTES: Final = 4 * STREAMS_MAX * WINDOW_BYTES
"""That of an upstream connection, which many clients share. Paused streams cannot exhaust it."""
QUEUED_MAX_BYTES: Final = 256 << 10
"""Bytes queued per stream for a slow peer before the sender is paused."""
FRAME_BYTES: Final = 16 << 10
NO_ERROR: Final = 0
PROTOCOL_ERROR: Final = 1
INTERNAL_ERROR: Final = 2
REFUSED_STREAM: Final = 7
CANCEL: Final = 8
ENHANCE_YOUR_CALM: Final = 11
HTTP_1_1_REQUIRED: Final = 13
"""Error codes for streams and connections (RFC 9113, 7)."""


def _goaway(error_code: int) -> bytes:
    """Build a GOAWAY frame for a session that can no longer produce frames (RFC 9113, 6.8)."""
    length, kind, every_stream = 8, 7, 2**31 - 1
    return struct.pack(">xHB5xII", length, kind, every_stream, error_code)


def reset_frame(stream_id: int, error_code: int) -> bytes:
    """Build an RST_STREAM frame (RFC 9113, 6.4)."""
    length, kind = 4, 3
    return struct.pack(">xHBxII", length, kind, stream_id, error_code)


def _limits(head_max_bytes: int) -> ngh2.Configuration:
    """A peer that sends a larger head loses its connection."""
    return ngh2.Configuration(
        auto_window_update=False,
        max_inbound_header_list_size=head_max_bytes,
        max_inbound_header_count=FIELDS_MAX,
        max_continuations=head_max_bytes // FRAME_BYTES,
        max_send_header_block_length=2 * HEAD_MAX_BYTES,
    )


class Http2Connection(Connection):
    """Either end of an HTTP/2 connection. Subclasses handle the events."""

    __slots__ = ("_is_flush_scheduled", "_paused", "session")

    def __init__(
        self, loop: Loop, sock: SocketType, tls: TlsSession | None, *, is_server: bool
    ) -> None:
        super().__init__(loop, sock, tls)
        settings = {ngh2.Setting.INITIAL_WINDOW_SIZE: WINDOW_BYTES}
        if is_server:
            # A head that is only somewhat too large is decoded, so that it can get status 431.
            session = ngh2.Connection(ngh2.Role.SERVER, _limits(2 * HTTP2_HEAD_MAX_BYTES))
            settings[ngh2.Setting.MAX_CONCURRENT_STREAMS] = STREAMS_MAX
        else:
            session = ngh2.Connection(ngh2.Role.CLIENT, _limits(HEAD_MAX_BYTES))
            settings[ngh2.Setting.ENABLE_PUSH] = 0
        session.initiate_connection(settings)
        session.set_local_window_size(CLIENT_WINDOW_BYTES if is_server else UPSTREAM_WINDOW_BYTES)
        self.session = session
        self._is_flush_scheduled: bool = False
        self._paused: set[int] = set()
        """Streams whose sender is paused."""
        self.schedule_flush()

    # --- for subclasses

    def on_frame(self, event: Event) -> None:
        """Handle one stream event."""
        raise NotImplementedError

    def on_writable(self, stream_id: int) -> None:
        """Called when a paused stream can accept more data."""
        raise NotImplementedError

    def on_violation(self) -> None:
        """Called before the connection is closed because of what the peer has sent."""

    def before_send(self, frames: bytes) -> bytes:
        """Return what to send in place of the session's output."""
        return frames

    # --- receiving

    def on_deferred(self) -> None:
        if not self.is_closed:
            self._is_flush_scheduled = False
            self.flush_frames()

    def on_data(self, data: bytes) -> None:
        try:
            self.session.receive_data(data)
        except ngh2.NGH2Error as error:
            self.on_violation()
            is_flood = isinstance(error, ngh2.DenialOfServiceError)
            self.write(_goaway(ENHANCE_YOUR_CALM if is_flood else PROTOCOL_ERROR))
            self.on_end()
            return
        for event in self.session.events():
            self.on_frame(event)
            if self.is_closed:
                return
        self.schedule_flush()

    def acknowledge(self, stream_id: int, size: int) -> None:
        """Return `size` bytes to a stream's flow-control window."""
        if size:
            with contextlib.suppress(ngh2.NGH2Error):  # the stream has ended
                self.session.acknowledge_received_data(size, stream_id)
            self.schedule_flush()

    # --- sending

    def send_data(self, stream_id: int, data: bytes) -> bool:
        """Queue data. Return False to pause the sender until `on_writable` is called."""
        if data:
            try:
                self.session.send_data(stream_id, data)
            except ngh2.NGH2Error:
                return True  # the stream has ended, which `on_frame` reports
            self.schedule_flush()
        if self.queued_bytes(stream_id) <= QUEUED_MAX_BYTES:
            return True
        self._paused.add(stream_id)
        return False

    def queued_bytes(self, stream_id: int) -> int:
        """Return the number of body bytes that are queued on a stream."""
        try:
            return self.session.queued_body_size(stream_id)
        except ngh2.NGH2Error:
            return 0

    def schedule_flush(self) -> None:
        """Flush at the end of this loop iteration, so that many frames share a packet."""
        if not self._is_flush_scheduled:
            self._is_flush_scheduled = True
            self.loop.deferred.append(self)

    def on_drained(self) -> None:
        self.flush_frames()

    def flush_frames(self) -> None:
        """Send pending frames until the socket would block."""
        session = self.session
        while not self.has_unsent and (data := session.data_to_send(QUEUED_MAX_BYTES)):
            self.write(self.before_send(data))
        for stream_id in [
            one for one in self._paused if self.queued_bytes(one) <= QUEUED_MAX_BYTES // 2
        ]:
            self._paused.discard(stream_id)
            self.on_writable(stream_id)
        if not session.want_read and not session.want_write and self.send():
            self.on_end()
