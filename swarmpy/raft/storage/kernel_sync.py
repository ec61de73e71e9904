"""Asynchronous fdatasync through Linux AIO, without a thread.

A thread must acquire the GIL before and after each sync, competing with a busy event loop. With
AIO, one system call submits the sync and an eventfd wakes the loop.
Source: io_submit(2), linux/aio_abi.h, IOCB_CMD_FDSYNC.
"""

import asyncio
import ctypes
import os
import struct
import weakref
from typing import Final, Self

from swarmpy.system.linux import syscall

_IOCB: Final = struct.Struct("=QIIHhIQQqQII")
_EVENT: Final = struct.Struct("=QQqq")
_FDSYNC: Final = 3
_IOCB_FLAG_RESFD: Final = 1
_QUEUE_DEPTH: Final = 16
"""Maximum concurrent syncs. The log needs one and a snapshot another."""


class KernelSync:
    """The AIO context of one event loop, released when it is garbage collected."""

    def __init__(self, context: ctypes.c_ulong) -> None:
        self._context = context
        self._loop = asyncio.get_running_loop()
        self._eventfd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self._iocb = ctypes.create_string_buffer(_IOCB.size)
        self._pointers = (ctypes.c_void_p * 1)(ctypes.addressof(self._iocb))
        """The request and a pointer to it. The kernel copies them before io_submit returns."""
        self._events = ctypes.create_string_buffer(_EVENT.size * _QUEUE_DEPTH)
        self._waiting: dict[int, asyncio.Future[None]] = {}
        self._number = 0
        self._loop.add_reader(self._eventfd, self._on_completion)
        weakref.finalize(self, _release, self._eventfd, context)

    @classmethod
    def open(cls) -> Self | None:
        """Return a queue for the running loop, or None if AIO is unavailable."""
        context = ctypes.c_ulong(0)
        try:
            syscall("io_setup", _QUEUE_DEPTH, ctypes.byref(context))
        except OSError:
            return None
        return cls(context)

    def fdatasync(self, descriptor: int) -> asyncio.Future[None] | None:
        """Return a future that resolves when the file's data is durable, or fails with OSError.

        Returns None, without starting a sync, if the file does not support AIO or the queue is
        full. The descriptor may be closed while the sync runs.
        """
        self._number += 1
        flags, eventfd = _IOCB_FLAG_RESFD, self._eventfd
        _IOCB.pack_into(
            self._iocb, 0, self._number, 0, 0, _FDSYNC, 0, descriptor, 0, 0, 0, 0, flags, eventfd
        )
        if len(self._waiting) == _QUEUE_DEPTH:
            return None
        try:
            syscall("io_submit", self._context, 1, self._pointers)
        except OSError:
            return None
        durable = self._loop.create_future()
        self._waiting[self._number] = durable
        return durable

    def _on_completion(self) -> None:
        """Resolve the futures of completed syncs. Called by the event loop."""
        try:
            os.read(self._eventfd, 8)
        except BlockingIOError:
            return
        count = syscall("io_getevents", self._context, 0, _QUEUE_DEPTH, self._events, None)
        for position in range(count):
            number, _, result, _ = _EVENT.unpack_from(self._events, position * _EVENT.size)
            durable = self._waiting.pop(number)
            if durable.done():
                continue
            if result < 0:
                durable.set_exception(OSError(-result, os.strerror(-result)))
            else:
                durable.set_result(None)


def _release(eventfd: int, context: ctypes.c_ulong) -> None:
    syscall("io_destroy", context)
    os.close(eventfd)
