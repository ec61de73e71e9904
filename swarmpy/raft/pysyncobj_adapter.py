"""Adapter for pysyncobj, and the only module that accesses its private attributes.

pysyncobj decides votes, log matching, commitment and the order of application. Everything else is
replaced: threads, sockets, pickle, its journal and snapshots, replication and membership changes.
"""

from collections.abc import Callable, Iterable, Mapping
from enum import IntEnum
from typing import Any, NoReturn, Protocol

from swarmpy.raft.pysyncobj_loader import private_copy
from swarmpy.raft.pysyncobj_shims import CallbackTransport, Journal, PeerNode
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.commands import Entry
from swarmpy.raft.storage.log import RaftLog


class Role(IntEnum):
    FOLLOWER = 0
    CANDIDATE = 1
    LEADER = 2


class CoreOwner(Protocol):
    """Callbacks that the core makes, always synchronously from within a `Core` method."""

    def now(self) -> float:
        """Monotonic time in seconds, which is constant during a step."""

    def election_timeout_s(self) -> float: ...

    def request_vote(self, peer: str) -> None: ...

    def grant_vote(self, peer: str) -> None: ...

    def heartbeat(self) -> None:
        """Send a heartbeat to every follower."""

    def may_commit(self, wanted: int, committed: int) -> int:
        """Return how far a leader may move `committed` towards `wanted`."""

    def apply(self, entries: list[Entry]) -> None:
        """Apply the next committed entries."""

    def role_changed(self, previous: Role, role: Role) -> None: ...


class Core:
    """One member's pysyncobj instance, driven only by calls. OSError from the log propagates."""

    def __init__(
        self, node_id: str, log: RaftLog, owner: CoreOwner, settings: RaftSettings
    ) -> None:
        self.role = Role.FOLLOWER
        self._log = log
        self._owner = owner
        self._settings = settings
        self._matched: list[bool] = []
        self._committed = log.first_index
        self._ticked_at = float("-inf")
        self._responded_at: dict[str, float] = {}  # not yet passed to pysyncobj
        module = private_copy(owner.now)
        core_class = type("AuditedCore", (module.SyncObj,), self._replacements())
        self._core: Any = core_class(
            PeerNode(node_id),
            [],
            self._conf(module.SyncObjConf),
            nodeClass=PeerNode,
            transport=self._wire(),
        )
        self._set("raftLog", Journal(log, self))
        self._set("raftCurrentTerm", log.term)
        self._set("votedForNodeId", log.voted_for)
        self.set_applied(log.first_index)

    def _conf(self, conf_class: Callable[..., Any]) -> Any:
        settings = self._settings
        return conf_class(
            autoTick=False,
            appendEntriesUseBatch=True,
            appendEntriesPeriod=settings.heartbeat_s,
            raftMinTimeout=settings.election_min_s,
            raftMaxTimeout=settings.election_max_s,
            leaderFallbackTimeout=settings.election_min_s,
            connectionTimeout=settings.election_max_s,
            commandsWaitLeader=False,
            onStateChanged=self._role_changed,
        )

    def _wire(self) -> CallbackTransport:
        def keep_answer(_peer: str, message: Mapping[str, Any]) -> None:
            self._matched.append(message["success"])

        return CallbackTransport(
            {
                "next_node_idx": keep_answer,
                "request_vote": lambda peer, _message: self._owner.request_vote(peer),
                "response_vote": lambda peer, _message: self._owner.grant_vote(peer),
            }
        )

    def _replacements(self) -> dict[str, Callable[..., Any]]:
        """Return the replacements for pysyncobj's methods, keyed by mangled name."""
        owner = self._owner
        return {
            "_SyncObj__generateRaftTimeout": lambda _core: owner.election_timeout_s(),
            "_SyncObj__connectedToAnyone": lambda _core: True,
            "_SyncObj__sendAppendEntries": lambda _core: self._heartbeat(),
            "_SyncObj__applyLogEntries": lambda _core: self._apply(),
            "_SyncObj__parseChangeClusterRequest": lambda _core, _command: None,
            "_SyncObj__tryLogCompaction": lambda _core: None,
            "_SyncObj__loadDumpFile": _never,
            "_SyncObj__onSetCodeVersion": lambda _core, _version: None,
            "_checkCommandsToApply": lambda _core: None,
            "_applyCommand": _never,
        }

    # --- state

    @property
    def term(self) -> int:
        return self._core._SyncObj__raftCurrentTerm  # type: ignore[no-any-return]  # noqa: SLF001

    @property
    def leader_id(self) -> str | None:
        leader = self._core._SyncObj__raftLeader  # noqa: SLF001
        return leader.id if leader is not None else None

    @property
    def commit_index(self) -> int:
        return self._core._SyncObj__raftCommitIndex  # type: ignore[no-any-return]  # noqa: SLF001

    @property
    def applied_index(self) -> int:
        return self._core._SyncObj__raftLastApplied  # type: ignore[no-any-return]  # noqa: SLF001

    @property
    def is_established_leader(self) -> bool:
        """Whether this member is the leader and has applied the no-op entry of its term."""
        return self.role is Role.LEADER and self.applied_index >= self._get("noopIDx")

    @property
    def election_deadline(self) -> float:
        """The election deadline, in monotonic seconds."""
        return float(self._get("raftElectionDeadline"))

    # --- inputs

    def tick(self) -> None:
        """Apply committed entries, send heartbeats, and campaign after the election deadline.

        Entries are applied here in one batch, because pysyncobj would apply them one by one. Its
        own tick runs only when due, because most steps would change nothing in it.
        """
        self._apply()
        now = self._owner.now()
        is_late = now >= self._ticked_at + self._settings.tick_s / 2
        if is_late or (self.election_deadline < now and self.role is not Role.LEADER):
            self._ticked_at = now
            self._flush_response_times()
            self._core.doTick(0.0)

    def commit(self) -> bool:
        """Commit what is durable on a majority. Returns False if this member is not the leader."""
        if self.role is not Role.LEADER:
            return False
        index = self._owner.may_commit(self._log.last_index, self._committed)
        if index > self._committed:
            self._committed = index
            self._core._SyncObj__raftCommitIndex = index  # noqa: SLF001
        return True

    def _apply(self) -> bool:
        """Apply committed entries. Returning False stops pysyncobj from sending appends."""
        applied, committed = self.applied_index, self.commit_index
        if applied < committed:
            position = applied + 1 - self._log.first_index
            self._owner.apply(self._log.entries[position : position + committed - applied])
            self._core._SyncObj__raftLastApplied = committed  # noqa: SLF001
        return False

    def _flush_response_times(self) -> None:
        responded_at = self._get("lastResponseTime")
        responded_at.update({PeerNode(peer): at for peer, at in self._responded_at.items()})
        self._responded_at.clear()

    def set_election_deadline(self, when: float) -> None:
        self._set("raftElectionDeadline", when)

    def set_voters(self, others: Iterable[str]) -> None:
        """Set the voters other than this member."""
        nodes = [PeerNode(peer) for peer in others]
        known = self._core.otherNodes
        self._core._SyncObj__updateClusterConfiguration(nodes)  # noqa: SLF001
        for node in nodes:
            if node not in known:
                self._get("lastResponseTime")[node] = self._owner.now()

    def set_applied(self, index: int) -> None:
        """Record that the state machine contains all entries up to the committed `index`."""
        self._set("raftLastApplied", index)
        self._committed = max(self.commit_index, index)
        self._set("raftCommitIndex", self._committed)

    def record_response(self, peer: str) -> None:
        """Record a follower's response. A leader steps down without responses from a majority."""
        self._responded_at[peer] = self._owner.now()

    def adopt_term(self, term: int) -> None:
        """Move to a newer term as a follower without a leader.

        Steps down first, so that this member cannot lead a term that it was not elected for if
        writing the hard state fails. For the same reason, this must be called before a frame of a
        newer term reaches the core.
        """
        assert term > self.term
        self.step_down()
        self._core._SyncObj__setCurrentTerm(term, None)  # noqa: SLF001

    def step_down(self) -> None:
        self._core._SyncObj__setState(int(Role.FOLLOWER))  # noqa: SLF001
        self.forget_leader()

    def forget_leader(self) -> None:
        self._set("raftLeader", None)

    def receive_heartbeat(self, peer: str, term: int) -> None:
        """Record a heartbeat from the leader."""
        self._receive(peer, {"type": "append_entries", "term": term, "commit_index": 0})

    def append(
        self, peer: str, term: int, prev: tuple[int, int], entries: list[Entry], commit_index: int
    ) -> bool:
        """Append entries after `prev` (index, term). Returns False if `prev` is not in the log."""
        message = {"type": "append_entries", "term": term, "commit_index": commit_index}
        self._receive(peer, {**message, "prevLogIdx": prev[0], "prevLogTerm": prev[1]})
        if not self._matched.pop():
            return False
        if entries:
            self._log.extend(entries)  # pysyncobj has truncated conflicts, but appends slowly
            if commit_index > prev[0]:
                return self.append(peer, term, entries[-1][1:], [], commit_index)
        return True

    def consider_vote(self, peer: str, term: int, last: tuple[int, int]) -> None:
        """Handle a vote request from a candidate whose log ends at `last` (index, term)."""
        self._receive(
            peer,
            {
                "type": "request_vote",
                "term": term,
                "last_log_index": last[0],
                "last_log_term": last[1],
            },
        )

    def count_vote(self, peer: str, term: int) -> None:
        self._receive(peer, {"type": "response_vote", "term": term})

    # --- callbacks from pysyncobj

    def commit_moved(self, index: int) -> None:
        """Cap a leader's commit index at what is durable on a majority."""
        if self.role is Role.LEADER:
            index = self._owner.may_commit(index, self._committed)
        self._set("raftCommitIndex", index)
        self._committed = index

    def _role_changed(self, previous: int, role: int) -> None:
        self.role = Role(role)
        self._owner.role_changed(Role(previous), self.role)

    def _heartbeat(self) -> None:
        self._set("newAppendEntriesTime", self._owner.now() + self._settings.heartbeat_s)
        self._owner.heartbeat()

    # --- internals

    def _receive(self, peer: str, message: dict[str, Any]) -> None:
        self._core._SyncObj__onMessageReceived(PeerNode(peer), message)  # noqa: SLF001

    def _get(self, name: str) -> Any:
        return getattr(self._core, f"_SyncObj__{name}")

    def _set(self, name: str, value: object) -> None:
        assert hasattr(self._core, f"_SyncObj__{name}"), name
        setattr(self._core, f"_SyncObj__{name}", value)


def _never(*_args: object) -> NoReturn:
    raise AssertionError("pysyncobj called a method that is disabled")
