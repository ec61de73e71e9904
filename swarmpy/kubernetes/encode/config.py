"""Encodes the newest version of each config and secret as a ConfigMap or Secret.

These are the views of native objects. Managers only send the values of a native secret to the tasks
that use it, so its view has no `data`; `sizes` gives the length of each value in bytes.
"""

import base64
from collections.abc import Iterable, Iterator
from typing import Any

from swarmpy.core.model.file_versions import contents, family_of, newest_of
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.metadata import metadata, omit_empty
from swarmpy.kubernetes.encode.stored import WRITE_ONLY
from swarmpy.pb.objects_pb2 import Config, Secret

DEFAULT_KEY = "data"
"""The key used for the content of a config or secret that has no keys."""
WRITE_ONLY_REASON = (
    "its values cannot be read, because it was created by swarmpy secret, a stack or an earlier "
    "version"
)


def write_only_warnings(objects: Iterable[Object]) -> Iterator[str]:
    """Yield a warning for each write-only Secret."""
    for obj in objects:
        if obj["kind"] == "Secret" and "sizes" in obj:
            yield f'secret "{obj["metadata"]["name"]}" is write-only: {WRITE_ONLY_REASON}'


def config_maps(swarm: ClusterView) -> Iterator[Object]:
    for row in _newest(swarm, "configs"):
        text, binary = {}, {}
        for key, data in contents(row.spec).items():
            try:
                text[key or DEFAULT_KEY] = data.decode()
            except UnicodeDecodeError:
                binary[key or DEFAULT_KEY] = base64.b64encode(data).decode()
        fields = omit_empty(data=text, binaryData=binary)
        yield {"apiVersion": "v1", "kind": "ConfigMap", "metadata": _metadata(swarm, row), **fields}


def secrets(swarm: ClusterView) -> Iterator[Object]:
    for row in _newest(swarm, "secrets"):
        sizes = {key or DEFAULT_KEY: length for key, length in sorted(row.sizes.items())}
        yield {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": _metadata(swarm, row) | {"annotations": {WRITE_ONLY: WRITE_ONLY_REASON}},
            "type": "Opaque",
            "sizes": sizes,
        }


def _newest(swarm: ClusterView, table: str) -> Iterator[Any]:
    """Yield the configs or secrets that are the newest version of their name."""
    for row in swarm.sources(table):
        if newest_of(swarm.by(table, "family", (row.stack_id, family_of(row)))) is row:
            yield row


def _metadata(swarm: ClusterView, row: Config | Secret) -> dict[str, Any]:
    name, namespace = swarm.name(family_of(row), row.stack_id), swarm.namespace(row.stack_id)
    return metadata(row, name, namespace=namespace, labels=row.spec.labels)
