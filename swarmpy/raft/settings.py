"""Raft tunables and the trade-off of each."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class RaftSettings:
    """The defaults suit managers within 100 ms of each other on disks that sync in 50 ms.

    After the leader's host fails, writes resume within election_max_s + two round trips + one sync:
    2 to 3 s. If only its process dies, its links break and lost_link_max_s replaces election_max_s:
    about a second.
    """

    election_min_s: float = 1.0
    """Minimum election timeout. A leader also steps down after this long without contact with a
    quorum. Should be at least 10 * heartbeat_s. Higher: a longer outage when a leader fails. Lower:
    a busy event loop or a slow sync causes a leader change.
    """
    election_max_s: float = 2.0
    """Maximum election timeout. A narrow range causes more split votes and repeated elections."""
    lost_link_min_s: float = 0.2
    """Minimum election timeout after the link to the leader breaks. Higher: a longer outage when
    the leader's process exits. Lower: a brief disconnection causes a leader change.
    """
    lost_link_max_s: float = 0.6
    """Maximum election timeout after the link breaks. A narrow range causes more split votes."""
    heartbeat_s: float = 0.1
    """Heartbeat interval; one frame per follower. Higher: lost frames are detected later."""
    tick_s: float = 0.05
    """Timer resolution, at most heartbeat_s. Higher: less work when idle, but every timeout can
    fire this much later.
    """
    linger_s: float = 0.01
    """How long the leader delays non-urgent frames: commit notifications, and entries for followers
    that the quorum does not need. Higher: followers apply later, and a commit takes longer when a
    quorum follower stalls. Lower: more frames and syncs.
    """

    proposal_bytes: int = 120 << 20
    """Maximum proposal size. Higher: one write blocks the others for longer. This plus append_bytes
    must stay below the limits of a frame and of a log record.
    """
    large_entry_bytes: int = 2 << 20
    """Size above which an entry can delay heartbeats, so that the leader announces a pause."""
    slowest_bytes_per_s: int = 1 << 20
    """The lowest rate at which a large entry is expected to reach a follower's disk. Higher: a slow
    link causes a leader change. Lower: a host that fails during the transfer is detected later.
    """
    busy_pause_s: float = 5.0
    """The most that is added to election timeouts for `busy_period_s` after a large entry, because
    copying its data to agents and clients can stall a process. Higher: slower failover meanwhile.
    """
    busy_period_s: float = 300.0
    """How long that lasts. Plans, rollbacks and new agent sessions tend to follow a deployment."""
    proposals_waiting: int = 4096
    """Maximum pending proposals; further callers wait. Higher: more memory, and longer waits on
    slow disks.
    """
    group_bytes: int = 4 << 20
    """Maximum bytes appended in one step, as one disk write. Higher: longer steps."""

    append_bytes: int = 1 << 20
    """Bytes of entries per frame, which one entry may exceed. Higher: heartbeats are delayed longer
    behind a full frame.
    """
    window_frames: int = 64
    """Maximum unacknowledged appends per follower. Should be at least the round trip time divided
    by the time to build a frame. Higher: more is resent after a lost connection.
    """

    snapshot_entries: int = 10_000
    """Applied entries between snapshots. Higher: more memory and slower startup. Lower: the full
    state is written more often.
    """
    snapshot_log_bytes: int = 256 << 20
    """Log bytes between snapshots. It bounds the log's memory when entries are large."""
    snapshot_keep: int = 500
    """Entries kept after compaction, so that a briefly disconnected follower needs no snapshot.
    Higher: more memory.
    """
    snapshot_keep_bytes: int = 16 << 20
    """Maximum total size of those entries."""
    snapshot_chunk_bytes: int = 1 << 20
    """Chunk size for writing and sending snapshots. One chunk per follower is in flight, so
    throughput is this size per round trip. Higher: longer steps.
    """
    snapshot_bytes: int = 1 << 30
    """The largest snapshot that is accepted."""
    segment_bytes: int = 16 << 20
    """Size at which a new log segment is started. Higher: more disk space is held by compacted
    entries, and more is read at once on startup.
    """

    log_ahead_bytes: int = 512 << 10
    """Zeros preallocated each time a segment grows, because overwriting them syncs faster. Higher:
    syncing the zeros takes longer. Lower: it happens more often.
    """

    space_check_s: float = 0.5
    """Interval between probes for free space while the disk is full. Higher: the member takes
    longer to become electable again after space is freed.
    """
    space_probe_bytes: int = 1_500_000
    """Free space that a full disk must regain, unless `proposal_bytes` is smaller."""
    stall_warning_s: float = 3.0
    """How long a follower may respond without storing entries before the leader logs a warning."""

    catch_up_s: float = 60.0
    """How long a learner may take to catch up, and a follower to install a snapshot before it is
    resent. Higher: a failing membership change blocks the next one for longer.
    """
    inbox_frames: int = 4096
    """Maximum frames queued for the next step. Further frames are dropped, and senders retry."""

    def __post_init__(self) -> None:
        assert self.heartbeat_s * 3 < self.election_min_s < self.election_max_s
        assert 0 < self.lost_link_min_s < self.lost_link_max_s <= self.election_max_s
        assert 0 < self.tick_s <= self.heartbeat_s
        assert self.snapshot_keep > 0
