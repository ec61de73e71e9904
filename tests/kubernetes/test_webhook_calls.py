"""A webhook that hangs holds only a bounded number of the manager's calls."""

import asyncio
import socket

import pytest

from swarmpy.concurrency.task_group import TaskGroup, cancel_and_wait
from swarmpy.errors import SwarmPyError
from swarmpy.kubernetes.webhooks import transport
from swarmpy.store.view import View


async def test_calls_beyond_the_limit_fail_at_once_and_other_webhooks_are_still_called(monkeypatch):
    monkeypatch.setattr(transport, "WAITING_MAX", 2)
    missing = {"service": {"namespace": "shop", "name": "gone"}}
    with socket.create_server(("127.0.0.1", 0)) as silent:
        hanging = {"url": f"https://127.0.0.1:{silent.getsockname()[1]}", "caBundle": ""}
        for _ in range(2):  # cancelled calls no longer count
            async with TaskGroup() as group:
                calls = [group.create_task(transport.call(View(), hanging, {}, 30)) for _ in "ab"]
                await asyncio.sleep(0)
                with pytest.raises(SwarmPyError, match="2 requests are already waiting"):
                    await transport.call(View(), hanging, {}, 30)
                with pytest.raises(transport.CallFailed, match='service "gone" not found'):
                    await transport.call(View(), missing, {}, 30)
                await cancel_and_wait(calls)
