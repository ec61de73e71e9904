"""Runs each delivery in a child process, which deliver.py implements.

The daemon therefore never loads Apprise, and can kill a delivery that hangs. The URL goes to the
child's standard input, because other users can read a command line.
"""

import asyncio
import json
import os
import sys
from collections.abc import Collection
from contextlib import suppress
from subprocess import DEVNULL, PIPE
from typing import Any, Final

from swarmpy.errors import InvalidInput, WrongState
from swarmpy.interfaces.notifications import SEND_TIMEOUT_S
from swarmpy.pb.notifications_pb2 import Notification

PROCESSES_MAX: Final = 4
_INHERITED: Final = frozenset({
    "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "REQUESTS_CA_BUNDLE", "SSL_CERT_DIR", "SSL_CERT_FILE",
    "LD_LIBRARY_PATH", "PYTHONHOME", "PYTHONPATH", "PYTHONUSERBASE",
})  # fmt: skip


class ProcessSender:
    """Implements NotificationSender."""

    def __init__(self, timeout_s: float = SEND_TIMEOUT_S) -> None:
        self._timeout_s = timeout_s
        self._slots = asyncio.Semaphore(PROCESSES_MAX)

    async def check(self, url: str) -> str:
        return str((await self._run(action="check", url=url))["service"])

    async def send(
        self, url: str, notification: Notification, *, only: int = 0, skip: Collection[int] = ()
    ) -> dict[int, str]:
        names = ("title", "body", "severity", "incident")
        fields = {name: getattr(notification, name) for name in names}
        reply = await self._run(action="send", url=url, only=only, skip=list(skip), **fields)
        return dict(reply.get("failed", ()))

    async def ping(self, url: str) -> None:
        await self._run(action="ping", url=url)

    async def _run(self, **request: object) -> dict[str, Any]:
        try:
            async with self._slots, asyncio.timeout(self._timeout_s):
                reply = await _exchange(json.dumps(request).encode())
        except TimeoutError:
            raise WrongState(f"it did not respond within {self._timeout_s:g} s") from None
        except OSError as error:
            raise WrongState(f"cannot start the delivery process: {error.strerror}") from None
        if "error" not in reply:
            return reply
        error_class = InvalidInput if request["action"] == "check" else WrongState
        raise error_class(reply["error"], remedy=reply["remedy"])


async def _exchange(request: bytes) -> dict[str, Any]:
    environment = {name: value for name, value in os.environ.items() if name.upper() in _INHERITED}
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-P", "-m", "swarmpy.manager.notifications.deliver"),
        stdin=PIPE,
        stdout=PIPE,
        stderr=DEVNULL,  # a traceback or a warning may quote the URL
        cwd="/",
        env={**environment, "NETRC": os.devnull},
    )
    try:
        output, _ = await process.communicate(request)
    finally:
        if process.returncode is None:
            with suppress(ProcessLookupError):
                process.kill()
            await process.wait()
    try:
        reply: dict[str, Any] = json.loads(output)
    except ValueError:
        raise WrongState(f"the delivery process failed with code {process.returncode}") from None
    return reply
