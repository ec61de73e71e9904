"""Decodes ConfigMap and Secret."""

import base64
import binascii

from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.metadata import Metadata
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec


def read_config_map(
    item: Reader, metadata: Metadata, _context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    entries = {**_read_text_entries(item, "data"), **_read_base64_entries(item, "binaryData")}
    item.boolean("immutable")  # enforced when the object is updated
    spec = ConfigSpec(name=metadata.stored_name, labels=metadata.labels, entries=entries)
    builder.stack(metadata).configs.append(spec)
    return [ObjectName(kind="config", name=spec.name)]


def read_secret(
    item: Reader, metadata: Metadata, _context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    """Read a Secret. `stringData` takes precedence over `data`, as in Kubernetes."""
    entries = {**_read_base64_entries(item, "data"), **_read_text_entries(item, "stringData")}
    if item.text("type") == "kubernetes.io/service-account-token" and "token" not in entries:
        message = "no token is added to this Secret; use `kubectl create token NAME`"
        item.problems.warn(item.position_of("type"), item.path_of("type"), message)
    if "sizes" in item.names() and (data := item.section("data")) is not None:
        # The API shows a Secret with `sizes` and null values. Storing that would erase them.
        for name in data.names():
            if not data.has(name) and not entries.get(name):
                data.error(name, "is redacted", remedy="give the value of every key")
    item.boolean("immutable")  # enforced when the object is updated
    spec = SecretSpec(name=metadata.stored_name, labels=metadata.labels, entries=entries)
    builder.stack(metadata).secrets.append(spec)
    return [ObjectName(kind="secret", name=spec.name)]


def _read_text_entries(item: Reader, key: str) -> dict[str, bytes]:
    section = item.section(key)
    texts = section.texts_by_key() if section else {}
    return {name: (text or "").encode() for name, text in texts.items()}


def _read_base64_entries(item: Reader, key: str) -> dict[str, bytes]:
    section = item.section(key)
    entries = {}
    for name, text in section.texts_by_key().items() if section else ():
        try:
            entries[name] = base64.b64decode("".join((text or "").split()), validate=True)
        except binascii.Error, ValueError:
            assert section is not None, "it has keys"
            section.error(name, "is not base64", remedy="encode it, or write it under stringData")
    return entries
