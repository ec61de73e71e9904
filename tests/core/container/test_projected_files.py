"""Projection of configs and secrets into files and environment variables."""

import pytest

from swarmpy.core.container.projected_files import expand_task, projected_files
from swarmpy.core.container.templates.template import values_of
from swarmpy.errors import TaskRefused
from swarmpy.pb.objects_pb2 import NodeDescription, Task
from swarmpy.pb.specs_pb2 import ConfigSpec, ContainerSpec, EnvironmentSource, SecretSpec, TaskSpec
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, FileReference, Mount

CONFIGS = {
    "page": ConfigSpec(data=b"hello"),
    "app": ConfigSpec(entries={"a.conf": b"1", "b": b"two"}),
    "template": ConfigSpec(
        data=b'{{.Task.Slot}} {{env "X"}} {{secret "key"}} {{config "page"}}', template=True
    ),
    "wrong": ConfigSpec(data=b'{{secret "other"}}', template=True),
    "raw": ConfigSpec(data=b"\xff"),
    "zero": ConfigSpec(data=b"a\0b"),
}
SECRETS = {"key": SecretSpec(data=b"hush"), "db": SecretSpec(entries={"user": b"me"})}
VALUES = values_of(Task(slot=2, node_id="n1"), NodeDescription(hostname="alpha"))


def find(kind: str, reference: FileReference) -> ConfigSpec | SecretSpec | None:
    return CONFIGS.get(reference.name) if kind == "config" else SECRETS.get(reference.name)


def project(*configs: FileReference, **more: object) -> list[tuple[str, bytes, str]]:
    container = ContainerSpec(configs=configs, **more)  # type: ignore[arg-type]
    files = projected_files(container, find, VALUES)
    return [(one.target, one.data, one.directory) for one in files]


def test_one_file_one_key_or_a_directory_of_keys() -> None:
    assert project(FileReference(name="page", target="/p")) == [("/p", b"hello", "")]
    assert project(FileReference(name="app", target="/p", key="b")) == [("/p", b"two", "")]
    assert project(FileReference(name="app", target="/etc/app")) == [
        ("/etc/app/a.conf", b"1", "/etc/app"),
        ("/etc/app/b", b"two", "/etc/app"),
    ]


def test_a_live_file_is_mounted_with_its_directory() -> None:
    live = FileReference(name="page", target="/etc/x/p", on_change=FILE_CHANGE_LIVE)
    assert project(live) == [("/etc/x/p", b"hello", "/etc/x")]


def test_a_template_can_read_the_variables_and_files_of_its_container() -> None:
    files = project(
        FileReference(name="template", target="/t"),
        FileReference(name="page", target="/p"),
        secrets=[FileReference(name="key", target="/run/secrets/key")],
        environment={"X": "y"},
    )
    assert files[0] == ("/t", b"2 y hush hello", "")


@pytest.mark.parametrize(
    ("reference", "message"),
    [
        (FileReference(name="gone", target="/x"), "config 'gone' was not sent to the node"),
        (FileReference(name="app", target="/x", key="c"), "config 'app' has no key 'c'"),
        (FileReference(name="wrong", target="/x"), "has no single-file secret with that name"),
    ],
)
def test_an_unresolvable_file_is_rejected(reference: FileReference, message: str) -> None:
    with pytest.raises(TaskRefused, match=message):
        project(reference)


def source(kind: str, name: str, key: str = "", **fields: object) -> EnvironmentSource:
    result = EnvironmentSource(**fields)  # type: ignore[arg-type]
    reference = result.config if kind == "config" else result.secret
    reference.name, reference.key = name, key
    return result


def task(**fields: object) -> Task:
    return Task(spec=TaskSpec(containers=[ContainerSpec(**fields)]))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("of", "environment"),
    [
        (source("config", "app", "b", variable="B"), {"B": "two"}),
        (source("config", "app", prefix="P_"), {"P_a.conf": "1", "P_b": "two"}),
        (source("secret", "db"), {"user": "me"}),
        (source("config", "page", variable="PAGE"), {"PAGE": "hello"}),
        (source("config", "page"), {"page": "hello"}),
        (source("config", "gone", variable="X", optional=True), {}),
        (source("config", "app", "c", variable="X", optional=True), {}),
    ],
    ids=["a key", "all with a prefix", "all", "a file", "by its name", "no such", "no such key"],
)
def test_environment_comes_out_of_configs_and_secrets(
    of: EnvironmentSource, environment: dict[str, str]
) -> None:
    container = expand_task(task(environment_from=[of]), find, VALUES).spec.containers[0]
    assert dict(container.environment) == environment


def test_explicit_variables_take_precedence() -> None:
    original = task(environment={"user": "you"}, environment_from=[source("secret", "db")])
    container = expand_task(original, find, VALUES).spec.containers[0]
    assert dict(container.environment) == {"user": "you"}


@pytest.mark.parametrize(
    ("of", "message"),
    [
        (source("config", "app", variable="X"), "single value, but config 'app' has 2 keys"),
        (source("config", "raw", variable="X"), "variable X is not valid UTF-8"),
        (source("config", "zero", variable="X"), "variable X contains a NUL byte"),
        (source("secret", "none", variable="X"), "secret 'none' was not sent"),
    ],
)
def test_an_invalid_variable_source_is_rejected(of: EnvironmentSource, message: str) -> None:
    with pytest.raises(TaskRefused, match=message):
        expand_task(task(environment_from=[of]), find, VALUES)


def test_environment_host_name_and_mounts_are_templates() -> None:
    original = task(
        environment={"WHO": "{{.Task.Slot}}@{{.Node.Hostname}}"},
        hostname="web-{{.Task.Slot}}",
        mounts=[Mount(source="data-{{.Task.Slot}}", target="/data")],
    )
    container = expand_task(original, find, VALUES).spec.containers[0]
    assert container.environment["WHO"] == "2@alpha"
    assert (container.hostname, container.mounts[0].source) == ("web-2", "data-2")
    assert original.spec.containers[0].hostname == "web-{{.Task.Slot}}", "it is a copy"


def test_variable_references_are_expanded_only_if_enabled() -> None:
    container = ContainerSpec(
        command=["run", "$(DB)"],
        environment={"DB": "$(USER)@db"},
        environment_from=[
            EnvironmentSource(variable="USER", secret=FileReference(name="db", key="user"))
        ],
        expands=True,
    )
    task = expand_task(Task(spec=TaskSpec(containers=[container])), find, VALUES)
    assert task.spec.containers[0].command[1] == "me@db"
    container.expands = False
    task = expand_task(Task(spec=TaskSpec(containers=[container])), find, VALUES)
    assert task.spec.containers[0].command[1] == "$(DB)"


def test_a_command_can_refer_to_the_job_completion_index() -> None:
    container = ContainerSpec(command=["sum", "$(JOB_COMPLETION_INDEX)"], expands=True)
    original = Task(
        spec=TaskSpec(containers=[container]), environment={"JOB_COMPLETION_INDEX": "4"}
    )
    task = expand_task(original, find, VALUES)
    assert task.spec.containers[0].command[1] == "4"


def test_a_missing_optional_file_is_skipped() -> None:
    assert project(FileReference(name="nothing", target="/n", optional=True)) == []
