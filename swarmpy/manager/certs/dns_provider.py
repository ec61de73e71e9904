"""The leader's side of the child process that calls the DNS provider (dns_worker.py).

The providers' libraries are large, and most of their requests have no timeout. A process keeps them
out of the daemon's memory and can be ended at any time. It gets the credentials over a socket.
"""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any, Final, Protocol

from swarmpy.errors import InvalidInput, Unavailable
from swarmpy.pb.objects_pb2 import DnsChallengeRecord
from swarmpy.pb.specs_pb2 import AcmeDnsSettings
from swarmpy.rpc.child_process import child_process

WORKER: Final = "swarmpy.manager.certs.dns_worker"
CALL_TIMEOUT_S: Final = 120.0
"""Some providers return only when their name servers have the change."""


class DnsProvider(Protocol):
    """Changes and observes TXT records. Every method raises Unavailable, with the remedy."""

    async def locate(self, name: str, value: str) -> DnsChallengeRecord:
        """Return the record to write for a name: at the end of its CNAMEs, and with its zone."""

    async def create(self, record: DnsChallengeRecord) -> None:
        """Add a record, and keep the other values of its name."""

    async def delete(self, record: DnsChallengeRecord) -> None:
        """Remove a record if it exists, and keep the other values of its name."""

    async def lagging_servers(self, record: DnsChallengeRecord) -> list[str] | None:
        """Return the zone's name servers that lack a record, or None if none of them answers."""


class _Worker:
    """A DnsProvider. After a timeout or the end of the process, every call fails at once."""

    def __init__(
        self,
        settings: AcmeDnsSettings,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        timeout_s: float,
    ) -> None:
        self._settings, self._timeout_s = settings, timeout_s
        self._reader, self._writer = reader, writer
        self._failure = ""

    async def locate(self, name: str, value: str) -> DnsChallengeRecord:
        zone, target = await self.call("locate", name)
        return DnsChallengeRecord(zone=zone, name=target, value=value)

    async def create(self, record: DnsChallengeRecord) -> None:
        await self.call("create", record.zone, record.name, record.value)

    async def delete(self, record: DnsChallengeRecord) -> None:
        await self.call("delete", record.zone, record.name, record.value)

    async def lagging_servers(self, record: DnsChallengeRecord) -> list[str] | None:
        servers: list[str] | None = await self.call("lag", record.zone, record.name, record.value)
        return servers

    async def call(self, operation: str, *arguments: str) -> Any:
        response = {} if self._failure else await self._exchange(operation, arguments)
        if self._failure:
            raise Unavailable(
                f"DNS provider {self._settings.provider}: {self._failure}",
                remedy="check that the leader can reach the provider and its DNS resolver",
            )
        if "error" in response:
            raise Unavailable(response["error"], remedy=response["remedy"])
        return response["result"]

    async def _exchange(self, operation: str, arguments: tuple[str, ...]) -> dict[str, Any]:
        settings = self._settings
        request = {
            "provider": settings.provider,
            "options": dict(settings.credentials),
            "resolver": settings.resolver,
            "operation": operation,
            "arguments": arguments,
        }
        try:
            async with asyncio.timeout(self._timeout_s):
                self._writer.write(json.dumps(request).encode() + b"\n")
                return dict(json.loads(await self._reader.readline()))
        except TimeoutError:
            self._failure = f"no response within {self._timeout_s:g} s"
        except OSError, ValueError:
            self._failure = "its process ended unexpectedly"
        self._writer.transport.abort()
        return {}


@asynccontextmanager
async def dns_provider(
    settings: AcmeDnsSettings, timeout_s: float = CALL_TIMEOUT_S
) -> AsyncIterator[_Worker]:
    """Run the provider's process for the duration of a block. Raises Unavailable."""
    async with AsyncExitStack() as stack:
        try:
            _, reader, writer, _ = await stack.enter_async_context(child_process(WORKER))
        except OSError as error:
            raise Unavailable(f"cannot start the DNS provider's process: {error}") from error
        yield _Worker(settings, reader, writer, timeout_s)


async def check_provider(settings: AcmeDnsSettings) -> None:
    """Raise InvalidInput for an unknown provider or option. The provider is not contacted."""
    async with dns_provider(settings) as worker:
        if fault := await worker.call("check"):
            raise InvalidInput(fault[0], remedy=fault[1])
