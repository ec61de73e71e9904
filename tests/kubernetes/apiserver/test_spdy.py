import struct
import zlib

import pytest

from swarmpy.kubernetes.apiserver.spdy import DICTIONARY, SYN_STREAM, Frame, Spdy

RECORDED_FRAME = bytes.fromhex(
    "800300010000003d0000000100000000000078f9e3c6a7c202253a703a2b294a4dcc851625aca9a0808614cb45a024"
    "cc6461c0c0c0c0590489c44c50e2663400000000ffff"
)
"""Recorded: kubectl 1.37, port-forward pod/web 9095:80."""


@pytest.mark.parametrize("piece_length", [1, 7, 1000])
def test_kubectl_opens_a_stream(piece_length: int) -> None:
    spdy = Spdy()
    frames: list[Frame] = []
    for start in range(0, len(RECORDED_FRAME), piece_length):
        frames += spdy.read(RECORDED_FRAME[start : start + piece_length])
    headers = {"streamtype": "error", "port": "80", "requestid": "0"}
    assert frames == [Frame(1, headers=headers)]


def test_data_frames_round_trip() -> None:
    written = Spdy.write(3, b"hello") + Spdy.write(3, b"", fin=True)
    assert list(Spdy().read(written)) == [Frame(3, b"hello"), Frame(3, fin=True)]


def test_the_client_can_decode_a_reply() -> None:
    spdy, inflate = Spdy(), zlib.decompressobj(zdict=DICTIONARY)
    for stream in (1, 3):
        reply = spdy.accept(stream)
        assert struct.unpack(">III", reply[:12]) == (0x80030002, len(reply) - 8, stream)
        assert inflate.decompress(reply[12:]) == b"\0\0\0\0"


class FakeKubectl:
    """Encodes frames as kubectl does."""

    def __init__(self) -> None:
        self._deflate = zlib.compressobj(zdict=DICTIONARY)

    def open(self, stream: int, **headers: str) -> bytes:
        texts = [text.encode() for pair in headers.items() for text in pair]
        block = struct.pack(">I", len(headers)) + b"".join(
            struct.pack(">I", len(text)) + text for text in texts
        )
        packed = self._deflate.compress(block) + self._deflate.flush(zlib.Z_SYNC_FLUSH)
        body = struct.pack(">IIH", stream, 0, 0) + packed
        return struct.pack(">II", 0x80030000 | SYN_STREAM, len(body)) + body


def test_many_streams_are_opened_one_after_the_other() -> None:
    kubectl, spdy = FakeKubectl(), Spdy()
    for stream in range(1, 9, 2):
        [frame] = spdy.read(kubectl.open(stream, streamtype="data", port="80"))
        assert (frame.stream, frame.headers["port"]) == (stream, "80")
