"""The data keys that encrypt a manager's log and snapshots. They never leave the manager."""

import random
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from swarmpy.errors import StorageCorrupt

KEY_BYTES: Final = 32
"""AES-256."""


@dataclass(frozen=True, slots=True)
class DataKeys:
    """Keys by id. The key with the highest id encrypts new data, and the others decrypt
    old data.
    """

    keys: Mapping[int, bytes] = field(repr=False)

    @staticmethod
    def create(rng: random.Random) -> DataKeys:
        return DataKeys({1: rng.randbytes(KEY_BYTES)})

    @property
    def newest_id(self) -> int:
        return max(self.keys)

    def key(self, key_id: int) -> bytes:
        """Return a key. Raises StorageCorrupt if it is not in the ring."""
        if key_id not in self.keys:
            raise StorageCorrupt(
                f"the data is encrypted with data key {key_id}, which this manager does not have",
                remedy="restore the key file of this directory, or join the swarm again",
            )
        return self.keys[key_id]

    def with_new_key(self, rng: random.Random) -> DataKeys:
        """Return the ring with a new key, which encrypts from then on."""
        return DataKeys({**self.keys, self.newest_id + 1: rng.randbytes(KEY_BYTES)})
