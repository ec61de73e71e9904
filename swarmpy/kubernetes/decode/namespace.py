"""Namespaces: the stacks of the same names."""

from __future__ import annotations

from swarmpy.kubernetes.decode.asked import Asked
from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.metadata import Metadata
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import StackSpec


def read_namespace(
    item: Reader, metadata: Metadata, _context: Context, asked: Asked
) -> list[ObjectName]:
    item.value("spec")  # finalizers only
    stack = asked.stacks.setdefault(metadata.name, StackSpec(name=metadata.name))
    stack.labels.update(metadata.labels)
    asked.declared.append(metadata.name)
    return [ObjectName(kind="stack", name=metadata.name)]
