"""How an object names a ConfigMap or a Secret of its namespace."""

from __future__ import annotations

from swarmpy.manifest.reader import Reader
from swarmpy.pb.types_pb2 import FileReference


def stored(namespace: str, name: str) -> str:
    """Return what an object of a namespace is called in the swarm."""
    return f"{namespace}_{name}"


def read_reference(item: Reader, namespace: str, key: str = "name") -> FileReference:
    """Return the config or secret that `item` names under `key`."""
    name = item.text(key)
    if not name:
        item.fault(key, "is missing", "the name of a ConfigMap or Secret", "write it")
    return FileReference(name=stored(namespace, name))
