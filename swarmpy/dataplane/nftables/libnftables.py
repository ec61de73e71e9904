"""Runs nft commands in-process through libnftables.

This avoids starting the `nft` program for each command. Source: libnftables(3).
"""

import ctypes
import errno
import os
from typing import Final

from swarmpy.errors import Unavailable

LIBRARY: Final = "libnftables.so.1"
SYNTAX_ERROR: Final = "}\n"


class Libnftables:
    """A libnftables context. Only one thread may use it at a time."""

    def __init__(self) -> None:
        """Raises Unavailable if the library is missing."""
        try:
            self._library = ctypes.CDLL(LIBRARY)
        except OSError as error:
            raise Unavailable(
                f"{LIBRARY} is missing", remedy="install the package nftables"
            ) from error
        self._library.nft_ctx_new.restype = ctypes.c_void_p
        for name in ("nft_ctx_get_output_buffer", "nft_ctx_get_error_buffer"):
            getattr(self._library, name).restype = ctypes.c_char_p
        self._context = ctypes.c_void_p(self._library.nft_ctx_new(0))
        self._library.nft_ctx_buffer_output(self._context)
        self._library.nft_ctx_buffer_error(self._context)

    def run(self, commands: str) -> str:
        """Run the commands as one transaction, and return their output.

        Raises:
            Unavailable: the kernel or the library rejected them.
        """
        failed, printed, errors = self._run(commands)
        if failed:
            first = errors.decode(errors="replace").strip().partition("\n")[0]
            if first.endswith(os.strerror(errno.EPERM)):
                raise Unavailable("nftables requires root or the CAP_NET_ADMIN capability")
            raise Unavailable(f"nftables rejected a change: {first}")
        # The context's cache takes 0.5 MB for each table of the host, and every change outdates it.
        # A failed command releases it. Freeing the context would also free state that others use.
        self._run(SYNTAX_ERROR)
        return printed.decode(errors="replace")

    def _run(self, commands: str) -> tuple[int, bytes, bytes]:
        failed = self._library.nft_run_cmd_from_buffer(self._context, commands.encode())
        printed = self._library.nft_ctx_get_output_buffer(self._context) or b""
        return failed, printed, self._library.nft_ctx_get_error_buffer(self._context) or b""
