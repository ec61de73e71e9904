"""Records which images this node pulled, because the engine does not.

Only a recorded image is ever removed. With the containerd image store, the record is also the only
evidence that an image's digest exists at a registry. After a record is lost, the image is never
removed, and every namespace may run it.
"""

import json
import threading
from collections.abc import Collection, Iterable
from dataclasses import asdict, dataclass, replace
from pathlib import Path

import structlog

from swarmpy.interfaces import Clock
from swarmpy.runtime.json_file import replace_json

log = structlog.get_logger()

FORMAT = 1
USE_RESOLUTION_S = 600.0
"""A new time of last use alone is saved at most this often."""


@dataclass(frozen=True, slots=True)
class PullRecord:
    references: tuple[str, ...]
    """The names under which the image was pulled."""
    owned: bool
    """The engine did not have the image before, so it is not the user's own."""
    used_at_s: float
    """When a container was last seen to use it, in seconds since the epoch."""
    namespaces: tuple[str, ...] = ()
    """If it was only pulled with logins of namespaces: those, which alone may run it."""


class PullRecords:
    """The records by image id. All methods are thread-safe and may block on the disk."""

    def __init__(self, path: Path, clock: Clock) -> None:
        self._path = path
        self._clock = clock
        self._lock = threading.Lock()
        self._loaded: dict[str, PullRecord] | None = None
        self._saved_at_s = 0.0

    def all(self) -> dict[str, PullRecord]:
        with self._lock:
            return dict(self._records())

    def add(self, image_id: str, reference: str, *, is_new: bool, namespace: str = "") -> None:
        """Record a completed pull. `is_new` means that the engine did not have the image before.

        `namespace` owns the login that was used. An image that all may run is never restricted.
        """
        with self._lock:
            before = self._records().get(image_id, PullRecord((), False, 0.0))
            is_private = namespace and (before.namespaces if before.references else is_new)
            namespaces = tuple(sorted({*before.namespaces, namespace})) if is_private else ()
            references = tuple(sorted({*before.references, reference}))
            self._records()[image_id] = PullRecord(
                references, before.owned or is_new, self._clock.now(), namespaces
            )
            self._save()

    def mark_used(self, image_ids: Iterable[str]) -> None:
        with self._lock:
            records, now = self._records(), self._clock.now()
            used = {
                key: replace(records[key], used_at_s=now) for key in image_ids if key in records
            }
            records.update(used)
            if used and abs(now - self._saved_at_s) >= USE_RESOLUTION_S:
                self._save()

    def forget(self, image_ids: Collection[str]) -> None:
        with self._lock:
            if [self._records().pop(key) for key in image_ids if key in self._records()]:
                self._save()

    def _records(self) -> dict[str, PullRecord]:
        if self._loaded is None:
            try:
                self._loaded = _decode(self._path.read_bytes())
            except FileNotFoundError:
                self._loaded = {}
            except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
                log.warning("image_records_unreadable", path=str(self._path), error=repr(error))
                self._loaded = {}
        return self._loaded

    def _save(self) -> None:
        """Replace the file atomically. On a full disk the records are kept in memory."""
        images = {key: asdict(record) for key, record in self._records().items()}
        for entry in images.values():
            if not entry["namespaces"]:
                del entry["namespaces"]  # the key is optional, and release 0.3 ignores it
        try:
            replace_json(self._path, {"format": FORMAT, "images": images})
        except OSError as error:
            log.warning("image_records_not_saved", path=str(self._path), error=str(error))
        else:
            self._saved_at_s = self._clock.now()


def _decode(data: bytes) -> dict[str, PullRecord]:
    stored = json.loads(data)
    if stored["format"] != FORMAT:
        raise ValueError(f"unsupported format {stored['format']!r}")
    return {
        image_id: PullRecord(
            tuple(map(str, entry["references"])),
            entry["owned"] is True,
            float(entry["used_at_s"]),
            tuple(map(str, entry.get("namespaces", ()))),
        )
        for image_id, entry in stored["images"].items()
    }
