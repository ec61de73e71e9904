"""Remembers the offers of exported images, so that an unchanged image needs no second export.

The loss of an entry only causes an export. All functions block.
"""

from swarmpy.client.push import disk_cache as _disk_cache
from swarmpy.pb.images_pb2 import ImageOffer

DIRECTORY = "swarmpy/image-offers-v1"
ENTRIES_MAX = 256
CHECKSUM_BYTES = _disk_cache.CHECKSUM_BYTES


def load(key: str) -> ImageOffer | None:
    """Return the offer that was stored under a key, or None."""
    data = _disk_cache.DiskCache(DIRECTORY, ENTRIES_MAX).read(key)
    return None if data is None else ImageOffer.FromString(data)


def store(key: str, offer: ImageOffer) -> None:
    """Store an offer, and remove the least recently used ones beyond `ENTRIES_MAX`."""
    _disk_cache.DiskCache(DIRECTORY, ENTRIES_MAX).write(key, offer.SerializeToString())
