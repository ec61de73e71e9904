"""Validation of configs, secrets and references to them."""

import pytest

from swarmpy.core.validation.files import DATA_MAX_BYTES
from swarmpy.core.validation.stack import validate_config, validate_service
from swarmpy.errors import InvalidInput
from swarmpy.pb.specs_pb2 import ConfigSpec, EnvironmentSource
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, FileReference
from tests.support.builders import service_spec


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (
            ConfigSpec(name="a", data=b"1", entries={"k": b"2"}),
            "data: cannot be combined with entries",
        ),
        (ConfigSpec(name="a", entries={"..k": b""}), "entries: has the key '..k'"),
        (ConfigSpec(name="a", entries={"k/x": b""}), "entries: has the key 'k/x'"),
        (ConfigSpec(name="a", entries={"": b"x"}), "entries: has the key ''"),
        (
            ConfigSpec(name="a", entries={"k": bytes(DATA_MAX_BYTES), "l": b"x"}),
            "has 1048577 bytes",
        ),
        (ConfigSpec(name="a", data=b"{{.Nope}}", template=True), "data: has {{.Nope}}"),
        (
            ConfigSpec(name="a", entries={"k": b"{{"}, template=True),
            r"entries.k.: has {{ w",
        ),
        (ConfigSpec(name="a", data=b"\xff", template=True), "data: is not UTF-8 text"),
    ],
)
def test_invalid_configs_are_rejected(spec: ConfigSpec, expected: str) -> None:
    with pytest.raises(InvalidInput, match=expected):
        validate_config(spec)


def live(target: str, **fields: object) -> FileReference:
    return FileReference(name="a", target=target, on_change=FILE_CHANGE_LIVE, **fields)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("reference", "expected"),
    [
        (live("/motd", key="k"), "needs a directory of its own; use /config/motd"),
        (live("/etc/a", version=2), "version: cannot be pinned when on_change is live"),
        (live("/etc/..a"), r"target: is '/etc/..a'"),
        (FileReference(name="a", target="/a", key="../k"), "key: is '../k'"),
        (FileReference(name="a", target="/a", on_change=7), "on_change: is 7"),  # type: ignore[arg-type]
    ],
)
def test_invalid_file_references_are_rejected(reference: FileReference, expected: str) -> None:
    spec = service_spec("web")
    spec.task.containers[0].configs.append(reference)
    with pytest.raises(InvalidInput, match=expected):
        validate_service(spec)


def source(**fields: object) -> EnvironmentSource:
    return EnvironmentSource(**fields)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("env_source", "expected"),
    [
        (source(variable="X"), r"environment_from\[0\].source: is missing"),
        (source(config=FileReference(name="a"), variable="A=B"), "variable: is 'A=B'"),
        (
            source(config=FileReference(name="a"), variable="A", prefix="B"),
            "prefix: cannot be combined",
        ),
        (
            source(secret=FileReference(name="a", key="k")),
            "variable: is required when a key is selected",
        ),
        (source(secret=FileReference(name="")), "secret.name: is ''"),
        (source(config=live("")), "config.on_change: is live"),
    ],
)
def test_invalid_environment_sources_are_rejected(
    env_source: EnvironmentSource, expected: str
) -> None:
    spec = service_spec("web")
    spec.task.containers[0].environment_from.append(env_source)
    with pytest.raises(InvalidInput, match=expected):
        validate_service(spec)


@pytest.mark.parametrize("field", ["environment", "hostname"])
def test_an_invalid_template_is_reported_with_its_field(field: str) -> None:
    spec = service_spec("web")
    if field == "hostname":
        spec.task.containers[0].hostname = "{{.Task.Nope}}"
    else:
        spec.task.containers[0].environment["X"] = "{{.Task.Nope}}"
    with pytest.raises(InvalidInput, match=rf"{field}(\[X\])?: has {{{{.Task.Nope}}}}"):
        validate_service(spec)
