"""The released names of `swarmpy.client.cache`."""

from swarmpy.client.cache import TABLE_OF, ObjectCache

__all__ = ["TABLE_OF", "Picture"]

Picture = ObjectCache
