"""Replacements for pysyncobj's journal, transport and node classes."""

import hashlib
import socket
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any, Protocol

from swarmpy.raft.storage.log import RaftLog

_inet_ntop = socket.inet_ntop
from pysyncobj.node import Node  # noqa: E402
from pysyncobj.transport import Transport  # noqa: E402

# Importing pysyncobj replaces this function process-wide with a Windows shim. Undo that.
socket.inet_ntop = _inet_ntop


class PeerNode(Node):  # type: ignore[misc]
    """A node with the same hash in every process, so that set order is deterministic."""

    def __hash__(self) -> int:
        return _stable_hash(self.id)


@lru_cache(maxsize=1024)
def _stable_hash(node_id: str) -> int:
    return int.from_bytes(hashlib.blake2s(node_id.encode(), digest_size=7).digest())


class CommitGate(Protocol):
    """Receives and can veto pysyncobj's commit index updates."""

    @property
    def commit_index(self) -> int: ...

    def commit_moved(self, index: int) -> None: ...


class Journal:
    """Presents `RaftLog` through pysyncobj's journal interface, with zero-based positions."""

    def __init__(self, log: RaftLog, gate: CommitGate) -> None:
        self._log = log
        self._gate = gate

    def __len__(self) -> int:
        return len(self._log.entries)

    def __getitem__(self, position: Any) -> Any:
        return self._log.entries[position]

    def add(self, command: bytes, index: int, term: int) -> None:
        self._log.append(command, index, term)

    def deleteEntriesFrom(self, position: int) -> None:  # noqa: N802 - pysyncobj's name
        index = self._log.first_index + position
        assert index > self._gate.commit_index, f"a leader would truncate committed entry {index}"
        self._log.truncate_from(index)

    def setRaftCommitIndex(self, index: int) -> None:  # noqa: N802 - pysyncobj's name
        self._gate.commit_moved(index)

    def setCurrentTerm(self, term: int, voted_for: str | None) -> None:  # noqa: N802
        self._log.set_hard_state(term, voted_for)

    def onOneSecondTimer(self) -> None:  # noqa: N802 - pysyncobj's name
        pass


class CallbackTransport(Transport):  # type: ignore[misc]
    """Forwards the three message types that pysyncobj still sends."""

    ready = True

    def __init__(self, send: Mapping[str, Callable[[str, Mapping[str, Any]], None]]) -> None:
        super().__init__(None, None, [])
        self._send = send

    def send(self, node: Any, message: Mapping[str, Any]) -> bool:
        self._send[message["type"]](node.id, message)
        return True

    def addNode(self, node: Any) -> None:  # noqa: N802 - pysyncobj's name
        pass

    def dropNode(self, node: Any) -> None:  # noqa: N802 - pysyncobj's name
        pass
