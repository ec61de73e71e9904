"""Projects of several files: overrides, `include`, `extends` and profiles."""

from pathlib import Path
from typing import Any

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack
from swarmpy.pb.specs_pb2 import ContainerSpec, ServiceSpec, StackSpec


def load(directory: Path, files: dict[str, str], *given: str, **options: Any) -> StackSpec:
    """Write `files`, and load the `given` ones; the first, if none is."""
    for name, text in files.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    paths = [directory / name for name in given or list(files)[:1]]
    environment = options.pop("environment", {})
    return load_stack(paths, name="shop", environment=environment, **options).spec


def web(stack: StackSpec) -> ServiceSpec:
    (service,) = [one for one in stack.services if one.name == "shop_web"]
    return service


def container(stack: StackSpec) -> ContainerSpec:
    return web(stack).task.containers[0]


def merged(tmp_path: Path, base: str, over: str) -> ServiceSpec:
    files = {
        "base.yaml": f"services: {{web: {{image: hello:1, {base}}}, db: {{image: db:1}}}}\n"
        "networks: {back: {}}\n",
        "over.yaml": f"services: {{web: {{{over}}}}}",
    }
    return web(load(tmp_path, files, "base.yaml", "over.yaml"))


@pytest.mark.parametrize(
    ("base", "over", "expected"),
    [
        ("command: [a, b]", "command: [c]", ["c"]),
        ("command: [a, b]", "image: hello:2", ["a", "b"]),
        ("command: [a, b]", "command: !reset null", []),
        ("command: [a, b]", "command: !reset []", []),
    ],
    ids=["replaced", "kept", "reset", "reset by a list"],
)
def test_a_command_is_replaced_as_a_whole(
    tmp_path: Path, base: str, over: str, expected: list[str]
) -> None:
    assert list(merged(tmp_path, base, over).task.containers[0].args) == expected


@pytest.mark.parametrize(
    ("base", "over", "expected"),
    [
        ("environment: {A: 1, B: 1}", "environment: {B: 2}", {"A": "1", "B": "2"}),
        ("environment: [A=1, B=1]", "environment: {B: 2}", {"A": "1", "B": "2"}),
        ("environment: [A=1, B=1]", "environment: [B=2, C=]", {"A": "1", "B": "2", "C": ""}),
        ("environment: {A: 1}", "environment: !override {B: 2}", {"B": "2"}),
        ("environment: {A: 1, B: 1}", "environment: {A: !reset null}", {"B": "1"}),
    ],
    ids=["mappings", "list below", "lists", "override", "reset of one"],
)
def test_variables_are_merged_by_name(
    tmp_path: Path, base: str, over: str, expected: dict[str, str]
) -> None:
    assert dict(merged(tmp_path, base, over).task.containers[0].environment) == expected


def test_volumes_are_merged_by_target_and_ports_by_value(tmp_path: Path) -> None:
    spec = merged(
        tmp_path,
        'volumes: ["/a:/data", "/b:/more"], ports: ["80:80", "53:53/udp"], dns: 10.0.0.1',
        "volumes: [{type: bind, source: /c, target: /data}], dns: [10.0.0.2], "
        "ports: [{target: 80, published: 80}, '81:80']",
    )
    mounts = {mount.target: mount.source for mount in spec.task.containers[0].mounts}
    assert mounts == {"/data": "/c", "/more": "/b"}
    ports = [(port.published, port.target) for port in spec.endpoint.ports]
    assert ports == [(80, 80), (53, 53), (81, 80)]
    assert list(spec.task.containers[0].dns.servers) == ["10.0.0.1", "10.0.0.2"]


def test_lists_of_names_and_mappings_are_merged(tmp_path: Path) -> None:
    spec = merged(
        tmp_path,
        "networks: [default], depends_on: [db]",
        "networks: {back: {aliases: [api]}}, depends_on: {db: {condition: service_healthy}}",
    )
    assert [one.network for one in spec.task.networks] == ["shop_default", "shop_back"]
    assert [one.condition for one in spec.depends_on] == [1]


def test_options_of_another_log_driver_are_not_merged(tmp_path: Path) -> None:
    base = "logging: {driver: syslog, options: {tag: x}}"
    spec = merged(tmp_path, base, "logging: {driver: json-file, options: {max-size: 1m}}")
    assert dict(spec.task.containers[0].log_options) == {"max-size": "1m"}


def test_a_service_extends_another_one_of_its_file_or_of_another(tmp_path: Path) -> None:
    files = {
        "stack.yaml": "services:\n"
        "  base: {image: hello:1, environment: {A: 1, B: 1}}\n"
        "  web: {extends: base, environment: {B: 2}}\n"
        "  far: {extends: {service: app, file: common/app.yaml}, hostname: far}\n",
        "common/app.yaml": "services:\n  app: {extends: {service: root}, env_file: app.env}\n"
        "  root: {image: hello:2, volumes: ['./data:/data']}\n",
        "common/app.env": "C=3\n",
    }
    stack = load(tmp_path, files)
    assert dict(container(stack).environment) == {"A": "1", "B": "2"}
    far = stack.services[2].task.containers[0]
    assert (far.image, far.hostname, dict(far.environment)) == ("hello:2", "far", {"C": "3"})
    assert far.mounts[0].source == str(tmp_path / "common/data")


def test_an_included_file_has_its_own_paths_and_variables(tmp_path: Path) -> None:
    files = {
        "stack.yaml": "include: [db/compose.yaml, {path: log.yaml, env_file: log.env}]\n"
        "services: {web: {image: 'hello:${TAG}', depends_on: [db]}}",
        ".env": "TAG=mine",
        "db/compose.yaml": "services: {db: {image: 'db:${TAG}', volumes: ['./data:/data']}}\n"
        "volumes: {unused: {}}",
        "db/.env": "TAG=theirs\nOTHER=1",
        "log.yaml": "services: {log: {image: 'log:${LEVEL}'}}",
        "log.env": "LEVEL=high",
    }
    stack = load(tmp_path, files)
    images = {one.name: one.task.containers[0].image for one in stack.services}
    assert images == {"shop_web": "hello:mine", "shop_db": "db:mine", "shop_log": "log:high"}
    db = next(one for one in stack.services if one.name == "shop_db")
    assert db.task.containers[0].mounts[0].source == str(tmp_path / "db/data")
    assert [volume.name for volume in stack.volumes] == ["shop_unused"]


def test_a_file_overrides_what_it_includes_with_a_warning(tmp_path: Path) -> None:
    files = {
        "stack.yaml": "include: [other.yaml]\nservices: {web: {image: hello:1}}",
        "other.yaml": "services: {web: {image: hello:2}}",
    }
    assert container(load(tmp_path, files)).image == "hello:1"
    [warning] = load_stack([tmp_path / "stack.yaml"], name="shop", environment={}).warnings
    assert "2:12 services.web: is merged with the included definition" in warning
    files["other.yaml"] = "services: {web: {image: hello:1}}"
    load(tmp_path, files)
    assert not load_stack([tmp_path / "stack.yaml"], name="shop", environment={}).warnings


def test_too_many_includes_are_rejected(tmp_path: Path) -> None:
    files = {
        f"{number}.yaml": f"include: [{number + 1}.yaml, ./{number + 1}.yaml]"
        for number in range(12)
    }
    files["12.yaml"] = "services: {web: {image: hello:1}}"
    with pytest.raises(InvalidManifest, match="more than 1000 files are included or extended"):
        load(tmp_path, files)


PROFILES = """
services:
  web: {image: hello:1}
  debug: {image: hello:2, profiles: [debug, all]}
  seed: {image: hello:3, profiles: [seed], depends_on: [web]}
"""


@pytest.mark.parametrize(
    ("options", "names"),
    [
        ({}, ["web"]),
        ({"profiles": ["debug"]}, ["web", "debug"]),
        ({"profiles": ["*"]}, ["web", "debug", "seed"]),
        ({"environment": {"COMPOSE_PROFILES": "seed,debug"}}, ["web", "debug", "seed"]),
    ],
    ids=["none", "one", "all", "environment"],
)
def test_services_of_inactive_profiles_are_skipped(
    tmp_path: Path, options: dict[str, Any], names: list[str]
) -> None:
    stack = load(tmp_path, {"stack.yaml": PROFILES}, **options)
    assert [one.name.removeprefix("shop_") for one in stack.services] == names


@pytest.mark.parametrize(
    ("options", "is_deployed"),
    [
        ({}, True),
        ({"environment": {"COMPOSE_PROFILES": ""}}, True),
        ({"environment": {"COMPOSE_PROFILES": "a,"}}, True),
        ({"environment": {"COMPOSE_PROFILES": "a"}}, False),
        ({"profiles": ["a"]}, False),
        ({"profiles": [""]}, True),
    ],
    ids=str,
)
def test_the_empty_profile_is_active_unless_others_are_chosen(
    tmp_path: Path, options: dict[str, Any], is_deployed: bool
) -> None:
    text = "services: {web: {image: a}, search: {image: a, profiles: ['', search]}}"
    assert len(load(tmp_path, {"stack.yaml": text}, **options).services) == 1 + is_deployed


def test_a_dependency_on_an_inactive_service_names_its_profile(tmp_path: Path) -> None:
    text = PROFILES.replace("{image: hello:1}", "{image: hello:1, depends_on: [debug]}")
    with pytest.raises(InvalidManifest, match="requires profile debug or all, add --profile debug"):
        load(tmp_path, {"stack.yaml": text})
