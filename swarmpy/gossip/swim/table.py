"""The local copy of the swarm's endpoint table. Each key has one writer, its owner.

    owner is up        the entry is visible
    owner is down      the entry is hidden, and kept for hidden_s
    owner is unknown   the same; it becomes visible once the owner is known

A merge keeps the greater of two entries in the total order (version, owner, fingerprint), so the
order, duplication and batching of updates do not matter.

A removed endpoint stays as a tombstone for tombstone_s. That is long enough: a stale copy could
outlive it only on a node that was cut off from the owner for that whole time. Such a node has
declared the owner dead and dropped its entries after hidden_s, which is half as long. Tombstones
are not part of the hash, so nodes need not drop them at the same time.
"""

from collections import deque
from collections.abc import Iterator

from swarmpy.gossip.swim.context import SwimContext
from swarmpy.gossip.swim.events import EndpointChanged, EndpointHidden, EndpointRemoved, Key
from swarmpy.gossip.swim.fingerprint import SHORT_MASK, of_endpoint
from swarmpy.pb.gossip_pb2 import GossipEndpoint, GossipVersion


class RecentChanges[Subject]:
    """Indexes a table's entries by short fingerprint, and its latest changes by time."""

    def __init__(self, kept_s: float, capacity: int) -> None:
        self._kept_s = kept_s
        self._capacity = capacity
        self._subjects: dict[int, Subject] = {}
        self._changed: dict[int, float] = {}

    def __contains__(self, short: int) -> bool:
        return short in self._subjects

    def subject(self, short: int) -> Subject | None:
        """Return the subject with this short fingerprint, regardless of age, or None."""
        return self._subjects.get(short)

    def record(self, fingerprint: int, subject: Subject, now: float) -> None:
        """Record that a subject has changed and now has this fingerprint."""
        short = fingerprint & SHORT_MASK
        self._subjects[short] = subject
        self._changed.pop(short, None)
        self._changed[short] = now
        if len(self._changed) > self._capacity:
            self._trim(now)

    def drop(self, fingerprint: int) -> None:
        """Remove a fingerprint that is no longer current."""
        short = fingerprint & SHORT_MASK
        self._subjects.pop(short, None)
        self._changed.pop(short, None)

    def changed(self, now: float) -> dict[int, float]:
        """Return the time of change by short fingerprint, oldest first. Do not modify the
        result.
        """
        self._trim(now)
        return self._changed

    def _trim(self, now: float) -> None:
        changed = self._changed
        surplus = len(changed) - self._capacity
        outdated = []
        for count, (short, at) in enumerate(changed.items()):
            if count >= surplus and now - at <= self._kept_s:
                break
            outdated.append(short)
        for short in outdated:
            del changed[short]


class Entry:
    """One endpoint or tombstone."""

    __slots__ = ("endpoint", "fingerprint", "rank", "since")

    def __init__(self, endpoint: GossipEndpoint, now: float) -> None:
        version = endpoint.version
        self.endpoint = endpoint
        self.fingerprint = of_endpoint(endpoint)
        self.rank = (version.epoch, version.sequence, endpoint.owner_id, self.fingerprint)
        """The entry with the greater rank wins a merge."""
        self.since = now


class Owner:
    """All entries of one node."""

    __slots__ = ("away_since", "checksum", "keys")

    def __init__(self, away_since: float | None) -> None:
        self.keys: set[Key] = set()
        self.checksum = 0
        """The XOR of the fingerprints of all entries except tombstones."""
        self.away_since = away_since
        """None while the owner is up."""


def key_of(endpoint: GossipEndpoint) -> Key:
    return (endpoint.network_id, endpoint.task_id)


def tombstone(key: Key, owner_id: str) -> GossipEndpoint:
    """Return the tombstone for a removed endpoint. The caller fills in the version."""
    return GossipEndpoint(network_id=key[0], task_id=key[1], owner_id=owner_id, removed=True)


class EndpointTable:
    """The endpoints, indexed by key and by owner."""

    def __init__(self, ctx: SwimContext) -> None:
        self.checksum = 0
        """The XOR of the fingerprints of all entries except tombstones."""
        profile = ctx.profile
        self.recent: RecentChanges[Key] = RecentChanges(profile.recent_s, profile.recent_entries)
        self._ctx = ctx
        self._entries: dict[Key, Entry] = {}
        self._owners: dict[str, Owner] = {}
        self._up: set[str] = {ctx.me.node_id}
        self._dropped_owners: dict[str, None] = {}
        """Owners whose entries were dropped. Their entries are rejected until they are up again."""
        self._tombstones: deque[tuple[float, Key]] = deque()

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, key: Key) -> GossipEndpoint | None:
        """Return an endpoint or a tombstone, hidden or not."""
        entry = self._entries.get(key)
        return entry.endpoint if entry else None

    def visible(self) -> Iterator[GossipEndpoint]:
        """Yield the endpoints whose owner is up, without tombstones."""
        for owner in list(self._owners.values()):
            if owner.away_since is None:
                for key in list(owner.keys):
                    entry = self._entries.get(key)
                    if entry is not None and not entry.endpoint.removed:
                        yield entry.endpoint

    def of_owner(self, node_id: str) -> list[GossipEndpoint]:
        """Return all entries of one owner, including tombstones."""
        owner = self._owners.get(node_id)
        return [self._entries[key].endpoint for key in sorted(owner.keys)] if owner else []

    def sums(self) -> dict[str, int]:
        """Return each owner's checksum, which is 0 if it has only tombstones."""
        return {node_id: owner.checksum for node_id, owner in self._owners.items()}

    # --- entries

    def may_be_newer(self, endpoint: GossipEndpoint) -> bool:
        """A cheap check before `merge`. It may return false positives."""
        old = self._entries.get(key_of(endpoint))
        return old is None or not _is_older(endpoint, old)

    def merge(self, endpoint: GossipEndpoint, now: float) -> bool:
        """Merge an entry, in any order and from any source. Return whether the table changed.

        The message is retained, so it must not be a submessage and must not be modified.
        """
        key = key_of(endpoint)
        old = self._entries.get(key)
        if old is not None and _is_older(endpoint, old):
            return False
        owner = self._owner_for(endpoint, key, now)
        if owner is None:
            return False
        new = Entry(endpoint, now)
        if old is not None and new.rank <= old.rank:
            return False
        if old is not None:
            self._remove(key, old)
        self._insert(key, new, owner, now)
        self._emit_event(key, old, new, owner)
        self._ctx.changed_at = now
        return True

    def _owner_for(self, endpoint: GossipEndpoint, key: Key, now: float) -> Owner | None:
        """Return the entry's owner, or None if the entry is rejected."""
        owner_id = endpoint.owner_id
        if owner_id in self._dropped_owners:
            return None
        if key not in self._entries and len(self._entries) >= self._ctx.profile.endpoints_max:
            return None
        owner = self._owners.get(owner_id)
        if owner is None:
            owner = self._owners[owner_id] = Owner(None if owner_id in self._up else now)
        return owner

    def _insert(self, key: Key, entry: Entry, owner: Owner, now: float) -> None:
        self._entries[key] = entry
        owner.keys.add(key)
        self.recent.record(entry.fingerprint, key, now)
        if entry.endpoint.removed:
            self._tombstones.append((now, key))
        else:
            owner.checksum ^= entry.fingerprint
            self.checksum ^= entry.fingerprint

    def _remove(self, key: Key, entry: Entry) -> None:
        owner = self._owners[entry.endpoint.owner_id]
        owner.keys.discard(key)
        self.recent.drop(entry.fingerprint)
        if not entry.endpoint.removed:
            owner.checksum ^= entry.fingerprint
            self.checksum ^= entry.fingerprint

    def _emit_event(self, key: Key, old: Entry | None, new: Entry, owner: Owner) -> None:
        if new.endpoint.removed:
            if old is not None and not old.endpoint.removed:
                self._ctx.events.append(EndpointRemoved(key))
        elif owner.away_since is None:
            self._ctx.events.append(EndpointChanged(new.endpoint))

    # --- owners

    def show(self, node_id: str) -> None:
        """Mark an owner as up and make its endpoints visible."""
        self._up.add(node_id)
        self._dropped_owners.pop(node_id, None)
        owner = self._owners.get(node_id)
        if owner is None or owner.away_since is None:
            return
        owner.away_since = None
        for endpoint in self.of_owner(node_id):
            if not endpoint.removed:
                self._ctx.events.append(EndpointChanged(endpoint))

    def hide(self, node_id: str, now: float) -> None:
        """Mark an owner as down and hide its endpoints, without dropping them."""
        self._up.discard(node_id)
        owner = self._owners.get(node_id)
        if owner is None or owner.away_since is not None:
            return
        owner.away_since = now
        for endpoint in self.of_owner(node_id):
            if not endpoint.removed:
                self._ctx.events.append(EndpointHidden(key_of(endpoint)))

    def forget(self, node_id: str) -> None:
        """Drop an owner's entries, and reject new ones until it is up again."""
        self._up.discard(node_id)
        self._dropped_owners[node_id] = None
        while len(self._dropped_owners) > self._ctx.profile.members_max:
            del self._dropped_owners[next(iter(self._dropped_owners))]
        owner = self._owners.get(node_id)
        if owner is None:
            return
        for key in sorted(owner.keys):
            entry = self._entries.pop(key)
            self._remove(key, entry)
            if not entry.endpoint.removed:
                self._ctx.events.append(EndpointRemoved(key))
        del self._owners[node_id]

    def reap(self, now: float) -> None:
        """Drop expired tombstones and the entries of owners that have been down for too long."""
        profile = self._ctx.profile
        while self._tombstones and now - self._tombstones[0][0] > profile.tombstone_s:
            at, key = self._tombstones.popleft()
            entry = self._entries.get(key)
            if entry is not None and entry.endpoint.removed and entry.since == at:
                del self._entries[key]
                self._remove(key, entry)
        for node_id, owner in list(self._owners.items()):
            if owner.away_since is not None and now - owner.away_since > profile.hidden_s:
                self.forget(node_id)


def _is_older(endpoint: GossipEndpoint, entry: Entry) -> bool:
    """Detect a stale or duplicate entry without the cost of computing its fingerprint."""
    version = (endpoint.version.epoch, endpoint.version.sequence)
    known = entry.rank[:2]
    return version < known or (version == known and endpoint == entry.endpoint)


def versioned(endpoint: GossipEndpoint, owner_id: str, epoch: int, sequence: int) -> GossipEndpoint:
    """Return a copy with this owner and version."""
    copy = GossipEndpoint()
    copy.CopyFrom(endpoint)
    copy.owner_id = owner_id
    copy.version.CopyFrom(GossipVersion(epoch=epoch, sequence=sequence))
    return copy
