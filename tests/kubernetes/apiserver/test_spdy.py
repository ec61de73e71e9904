from __future__ import annotations

import struct
import zlib

import pytest

from swarmpy.kubernetes.apiserver.spdy import DICTIONARY, OPEN, Frame, Spdy

BY_KUBECTL = bytes.fromhex(
    "800300010000003d0000000100000000000078f9e3c6a7c202253a703a2b294a4dcc851625aca9a0808614cb45a024"
    "cc6461c0c0c0c0590489c44c50e2663400000000ffff"
)
"""Recorded: kubectl 1.37, port-forward pod/web 9095:80."""


@pytest.mark.parametrize("piece_length", [1, 7, 1000])
def test_kubectl_opens_a_stream(piece_length: int) -> None:
    spdy = Spdy()
    found: list[Frame] = []
    for start in range(0, len(BY_KUBECTL), piece_length):
        found += spdy.read(BY_KUBECTL[start : start + piece_length])
    headers = {"streamtype": "error", "port": "80", "requestid": "0"}
    assert found == [Frame(1, headers=headers)]


def test_data_frames_round_trip() -> None:
    written = Spdy.write(3, b"hello") + Spdy.write(3, b"", ends=True)
    assert list(Spdy().read(written)) == [Frame(3, b"hello"), Frame(3, ends=True)]


def test_the_client_can_decode_a_reply() -> None:
    spdy, inflate = Spdy(), zlib.decompressobj(zdict=DICTIONARY)
    for stream in (1, 3):
        answer = spdy.accept(stream)
        assert struct.unpack(">III", answer[:12]) == (0x80030002, len(answer) - 8, stream)
        assert inflate.decompress(answer[12:]) == b"\0\0\0\0"


class Kubectl:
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
        return struct.pack(">II", 0x80030000 | OPEN, len(body)) + body


def test_many_streams_are_opened_one_after_the_other() -> None:
    kubectl, spdy = Kubectl(), Spdy()
    for stream in range(1, 9, 2):
        [frame] = spdy.read(kubectl.open(stream, streamtype="data", port="80"))
        assert (frame.stream, frame.headers["port"]) == (stream, "80")
