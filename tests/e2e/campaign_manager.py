"""A manager process for the kill campaign: the real store on real Raft."""

import asyncio
import hashlib
import json
import random
import sys
from pathlib import Path
from typing import Any

import structlog

from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import Unavailable
from swarmpy.pb.objects_pb2 import Config
from swarmpy.pb.specs_pb2 import ConfigSpec
from swarmpy.pb.transaction_pb2 import Changes, Transaction
from swarmpy.raft.settings import RaftSettings
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from tests.e2e.child import Response, serve_parent
from tests.e2e.raft_member import RaftMember

SETTINGS = RaftSettings(
    snapshot_entries=400, snapshot_keep=50, segment_bytes=65536, log_ahead_bytes=16384
)


class CampaignManager:
    def __init__(self, config: dict[str, Any]) -> None:
        self._store = Store(SystemClock(), IdSource(random.SystemRandom()))
        self._member = RaftMember(
            Path(config["directory"]), config["members"], self._store, SETTINGS
        )
        self._node = self._member.node

    async def main(self) -> None:
        async with self._member.running():
            await serve_parent(self._handle)

    async def _handle(self, command: str, values: Response) -> Response:
        match command:
            case "write":
                return await self._write(values["key"], values["row"])
            case "where":
                leads = self._node.leadership.is_self
                return {"index": self._store.index, "leads": leads}
            case "state":
                state = hashlib.sha256(b"".join(self._store.as_bytes())).hexdigest()
                keys = [config.spec.name for config in self._store.view.configs]
                return {"state": state, "keys": keys}
            case _:
                raise AssertionError(f"unknown command: {command}")

    async def _write(self, key: str, row: str) -> Response:
        """Create an object for a key. The key is the transaction id, so retries apply once."""
        added = Config(id=row, spec=ConfigSpec(name=key))
        transaction = Transaction(id=key, changes=Changes(config=[added]))
        try:
            await self._node.propose(transaction.SerializeToString(deterministic=True))
        except Unavailable:
            return {"applied": False, "leader": self._node.leadership.leader_id}
        return {"applied": True}


if __name__ == "__main__":
    structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.stderr))
    asyncio.run(CampaignManager(json.loads(sys.argv[1])).main())
