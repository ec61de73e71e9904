"""HTTP/2 framing, shared by downstream and upstream connections.

ngh2 wraps nghttp2, which detects floods of resets, CONTINUATION frames, settings and pings.
"""

from __future__ import annotations

import contextlib
import struct
from socket import SocketType
from typing import Final

import ngh2
from ngh2.events import Event, StreamClosed, StreamReset

from swarmpy.ingress.worker.connection import Connection
from swarmpy.ingress.worker.loop import Loop
from swarmpy.ingress.worker.tls import TlsSession

STREAM_END_EVENTS: Final = (StreamClosed, StreamReset)
STREAMS_MAX: Final = 128
WINDOW_BYTES: Final = 256 << 10
"""Flow-control window of one stream."""
CONNECTION_WINDOW_BYTES: Final = 4 << 20
QUEUED_MAX_BYTES: Final = 256 << 10
"""Bytes queued per stream for a slow peer before the sender is paused."""
HEADERS_MAX_BYTES: Final = 32 << 10
NO_ERROR: Final = 0
PROTOCOL_ERROR: Final = 1
INTERNAL_ERROR: Final = 2
REFUSED_STREAM: Final = 7
CANCEL: Final = 8
ENHANCE_YOUR_CALM: Final = 11
"""Error codes for streams and connections (RFC 9113, 7)."""


def _goaway(error_code: int) -> bytes:
    """Build a GOAWAY frame for a session that can no longer produce frames (RFC 9113, 6.8)."""
    length, kind, every_stream = 8, 7, 2**31 - 1
    return struct.pack(">xHB5xII", length, kind, every_stream, error_code)


class Http2Connection(Connection):
    """Either end of an HTTP/2 connection. Subclasses handle the events."""

    __slots__ = ("_is_flush_scheduled", "_paused", "session")

    def __init__(
        self, loop: Loop, sock: SocketType, tls: TlsSession | None, *, is_server: bool
    ) -> None:
        super().__init__(loop, sock, tls)
        limits = ngh2.Configuration(
            auto_window_update=False,
            max_inbound_header_list_size=HEADERS_MAX_BYTES,
            max_inbound_header_count=128,
        )
        role = ngh2.Role.SERVER if is_server else ngh2.Role.CLIENT
        self.session = ngh2.Connection(role, limits)
        settings = {ngh2.Setting.INITIAL_WINDOW_SIZE: WINDOW_BYTES}
        if is_server:
            settings[ngh2.Setting.MAX_CONCURRENT_STREAMS] = STREAMS_MAX
        else:
            settings[ngh2.Setting.ENABLE_PUSH] = 0
        self.session.initiate_connection(settings)
        self.session.set_local_window_size(CONNECTION_WINDOW_BYTES)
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

    # --- receiving

    def on_deferred(self) -> None:
        if not self.is_closed:
            self._is_flush_scheduled = False
            self.flush_frames()

    def on_data(self, data: bytes) -> None:
        try:
            self.session.receive_data(data)
        except ngh2.NGH2Error as error:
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
            self.write(data)
        for stream_id in [
            one for one in self._paused if self.queued_bytes(one) <= QUEUED_MAX_BYTES // 2
        ]:
            self._paused.discard(stream_id)
            self.on_writable(stream_id)
        if not session.want_read and not session.want_write and self.send():
            self.on_end()
