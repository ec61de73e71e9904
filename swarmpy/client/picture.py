"""The released names of `swarmpy.client.watch.cache`."""

from swarmpy.client.watch.cache import TABLE_OF, ObjectCache

__all__ = ["TABLE_OF", "Picture"]

Picture = ObjectCache
