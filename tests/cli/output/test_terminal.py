"""Reading stdin for a command, under the readiness rules of Linux and of macOS."""

import asyncio
import errno
import os
import selectors
import sys

import pytest

from swarmpy.cli.output.terminal import read_stdin

DATA = bytes(range(256)) * 200


class SilentSelector(selectors.SelectSelector):
    """Accepts stdin and does not report it, as kqueue does at the end of a file or a FIFO."""

    def register(self, fileobj, events, data=None):
        if fileobj == sys.stdin.fileno():
            return selectors.SelectorKey(fileobj, fileobj, events, data)
        return super().register(fileobj, events, data)


class RefusingSelector(selectors.SelectSelector):
    """Refuses stdin, as kqueue does with /dev/null and /dev/tty."""

    def register(self, fileobj, events, data=None):
        if fileobj == sys.stdin.fileno():
            raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
        return super().register(fileobj, events, data)


@pytest.fixture(params=[selectors.DefaultSelector, SilentSelector, RefusingSelector])
def read_all(request, monkeypatch):
    async def chunks(once_waiting):
        asyncio.get_running_loop().call_soon(once_waiting)
        async with asyncio.timeout(10):
            return b"".join([chunk async for chunk in read_stdin()])

    def read(source, once_waiting=lambda: None):
        with open(source, "rb") as file:  # noqa: PTH123  may be a descriptor
            monkeypatch.setattr(sys, "stdin", file)
            loop = asyncio.SelectorEventLoop(request.param())
            try:
                return loop.run_until_complete(chunks(once_waiting))
            finally:
                loop.close()

    return read


def test_a_file_is_read_to_its_end(read_all, tmp_path):
    (tmp_path / "dump").write_bytes(DATA)
    assert read_all(tmp_path / "dump") == DATA


def test_the_null_device_is_empty(read_all):
    assert read_all(os.devnull) == b""


def test_a_pipe_is_read_until_it_is_closed(read_all):
    reader, writer = os.pipe()
    os.write(writer, b"first ")

    def finish():
        os.write(writer, b"second")
        os.close(writer)

    assert read_all(reader, finish) == b"first second"
