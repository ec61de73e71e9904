"""Compose semantics that `docker-compose config` cannot check, or in which we are more lenient."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.export.stack import export_stack_file
from swarmpy.manifest.load import LoadedStack, load_stack
from swarmpy.pb.specs_pb2 import ContainerSpec

SECRETS = "secrets: {key: {environment: KEY}}"


def load(directory: Path, keys: str, top_level: str = "") -> LoadedStack:
    path = directory / "compose.yaml"
    path.write_bytes(f"services: {{web: {{image: x, {keys}}}}}\n{top_level}".encode())
    return load_stack([path], name="shop", environment={"KEY": "secret"})


def container(loaded: LoadedStack) -> ContainerSpec:
    return loaded.spec.services[0].task.containers[0]


@pytest.mark.parametrize(
    ("written", "mode", "warns"),
    [
        ("256", 0o400, False),
        ("420", 0o644, False),
        ("0440", 0o440, False),
        ("'440'", 0o440, False),
        ("440", 0o670, True),
        ("400", 0o620, True),
        ("500", 0o764, True),
        ("644", 0o1204, True),
    ],
)
def test_a_decimal_mode_that_looks_octal_causes_a_warning(
    written: str, mode: int, warns: bool, tmp_path: Path
) -> None:
    loaded = load(tmp_path, f"secrets: [{{source: key, mode: {written}}}]", SECRETS)
    assert container(loaded).secrets[0].mode == mode
    assert any(f"write 0{written} if" in warning for warning in loaded.warnings) == warns


def test_mode_0_survives_an_export(tmp_path: Path) -> None:
    keys, configs = "configs: [{source: page, mode: 0}]", "configs: {page: {content: a}}"
    path = tmp_path / "exported.yaml"
    path.write_text(export_stack_file(load(tmp_path, keys, configs).spec)[0])
    assert container(load_stack([path], name="shop", environment={})).configs[0].no_permissions


def test_a_shell_operator_ends_the_command_with_a_warning(tmp_path: Path) -> None:
    loaded = load(tmp_path, "command: migrate && serve")
    assert container(loaded).args == ["migrate"]
    assert "'&& serve' is ignored" in loaded.warnings[0]


def test_equivalent_spellings_are_kept_so_that_a_redeploy_changes_nothing(tmp_path: Path) -> None:
    spec = container(load(tmp_path, "volumes: ['/a:/b/'], cap_add: [CAP_KILL], command: a"))
    assert spec == ContainerSpec(
        name="web", image="x", args=["a"], cap_add=["CAP_KILL"], mounts=spec.mounts
    )
    assert [(mount.target, mount.create) for mount in spec.mounts] == [("/b/", False)]


@pytest.mark.parametrize(("name", "signal"), [("sigint", "SIGINT"), ("SIGRTMIN+3", "37")])
def test_stop_signal_spellings(name: str, signal: str, tmp_path: Path) -> None:
    assert container(load(tmp_path, f"stop_signal: {name}")).stop_signal == signal


def test_a_build_argument_without_a_value_is_inherited_or_omitted(tmp_path: Path) -> None:
    [build] = load(tmp_path, "build: {args: [KEY, UNSET, EMPTY=]}").builds
    assert build.options["build-arg"] == ("KEY=secret", "EMPTY=")


def test_an_invalid_dotenv_is_an_error_only_if_it_is_needed(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text("TAG=1\nif [ -f x ]; then\n")
    loaded = load(tmp_path, "user: '${OTHER:-me}'")
    assert container(loaded).user == "me"
    assert ".env:2:1: expected NAME=value" in loaded.warnings[0]
    with pytest.raises(InvalidManifest, match=r"\.env:2:1: expected NAME=value"):
        load(tmp_path, "user: '${TAG:-me}'")


@pytest.mark.parametrize(
    "content", ["A=é\r\n".encode("utf-16"), "#\rA=é\r".encode("utf-8-sig"), b"# \xe9\nA=\xc3\xa9\n"]
)
def test_env_file_encodings(content: bytes, tmp_path: Path) -> None:
    (tmp_path / "a.env").write_bytes(content)
    assert container(load(tmp_path, "env_file: a.env")).environment == {"A": "é"}


def test_an_env_file_value_that_is_not_utf_8_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "a.env").write_bytes(b"A=\xe9\n")
    with pytest.raises(InvalidManifest, match="'A' is not UTF-8 text"):
        load(tmp_path, "env_file: a.env")


def test_the_declared_name_is_normalized_and_can_be_interpolated(tmp_path: Path) -> None:
    path = tmp_path / "compose.yaml"
    path.write_text("name: My.Shop\nservices: {web: {image: $COMPOSE_PROJECT_NAME}}")
    loaded = load_stack([path], name=None, environment={})
    assert (loaded.spec.name, container(loaded).image) == ("myshop", "myshop")


def test_loading_does_not_depend_on_the_locale(tmp_path: Path) -> None:
    (tmp_path / os.fsdecode("é.env".encode())).write_bytes("A=ä\n".encode())
    keys = "env_file: é.env, user: $WHO, volumes: ['/ü:/data']"
    load(tmp_path, keys)
    script = (
        "import os, pathlib; from swarmpy.manifest.load import load_stack\n"
        "stack = load_stack([pathlib.Path('compose.yaml')], name='s', environment=os.environ)\n"
        "[c] = stack.spec.services[0].task.containers\n"
        "print(ascii([c.environment['A'], c.user, c.mounts[0].source]))"
    )
    ascii_locale = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0", "WHO": "ö"}
    output = subprocess.check_output(
        [sys.executable, "-c", script], cwd=tmp_path, env=os.environ | ascii_locale, text=True
    )
    assert output.strip() == ascii(["ä", "ö", "/ü"])


@pytest.mark.parametrize(
    "keys",
    [
        r'"\e[2J": 1',
        r'environment: {"\e[2J": [a]}',
        r'env_file: "\e[2J\0"',
        r'user: "${UNSET:?\e[2J\r\x9b}"',
        r'extends: {file: "\e[2J\0", service: a}',
        r'volumes: ["\e[2J:/a"], depends_on: ["\u202e\n"]',
        r'x-a: {"\e": 1, "\e": 2}',
        "user: !!%1b[2J a",
    ],
)
def test_control_characters_are_escaped_in_errors(keys: str, tmp_path: Path) -> None:
    with pytest.raises(InvalidManifest) as caught:
        load(tmp_path, keys)
    lines = caught.value.message.split("\n")
    assert all(line.isprintable() and line.startswith(str(tmp_path)) for line in lines)


@pytest.mark.parametrize(
    "lines",
    ["KEY=hush${hush", "KEY=${hush hush}", "KEY=hush${}", "KEY=one\nhush/hush+\n", 'KEY="hush'],
)
def test_an_error_in_an_env_file_names_the_variable_and_not_its_value(tmp_path, lines):
    (tmp_path / ".env").write_text(lines)
    (file := tmp_path / "compose.yaml").write_text("services: {web: {image: '${KEY}'}}")
    with pytest.raises(InvalidManifest, match=r"\.env:\d.*KEY") as raised:
        load_stack([file], name="shop", environment={})
    assert "hush" not in str(raised.value)
