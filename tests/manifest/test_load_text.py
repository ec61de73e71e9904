"""A Compose text from a remote user never makes the loader use this host's files or variables."""

import os
from pathlib import Path

import pytest

from swarmpy.errors import InvalidInput, InvalidManifest
from swarmpy.manifest.load import load_stack, load_stack_text

DEPLOYED = {"configs": {"shop_conf"}, "secrets": {"shop_word"}}
WEB = "services:\n  web:\n    image: a\n"


def load(text: str):
    return load_stack_text(text, name="shop", deployed=DEPLOYED)


@pytest.fixture(autouse=True)
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Everything that the texts name exists, so only a refusal can make them fail."""
    for name in (".env", "present"):
        (tmp_path / name).write_text("CANARY=canary\n")
    for name in ("compose.yaml", "other.yaml"):
        (tmp_path / name).write_text("services: {base: {image: canary}}")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("CANARY", "canary")


@pytest.mark.parametrize(
    ("rest", "error"),
    [
        ("    env_file: present", "4:15 services.web.env_file: files on the server"),
        ("    env_file: [{path: present, required: false}]", "env_file: files on the server"),
        ("    label_file: present", "label_file: files on the server"),
        ("    extends: {file: other.yaml, service: base}", "extends: files on the server"),
        ("    extends: {file: compose.yaml, service: base}", "extends: files on the server"),
        ("    security_opt: ['seccomp=present']", "security_opt[0]: files on the server"),
        ("    build: .", "build: images cannot be built here"),
        ("    volumes: ['./present:/x']", "expected an absolute path on the node"),
        ("    volumes: ['~/x:/x']", "expected an absolute path on the node"),
        ("    command: echo ${CANARY}", "4:14 services.web.command: variable CANARY is not set"),
        ("    environment: [CANARY]", "CANARY is not set, set CANARY under Variables"),
        ("    environment: {CANARY: null}", "CANARY is not set, set CANARY under Variables"),
        ("include: [other.yaml]", "include[0]: files on the server"),
        ("configs: {new: {file: present}}", "configs.new.file: files and variables of the server"),
        ("secrets: {new: {environment: CANARY}}", "secrets.new.environment: files and variables"),
        (
            "secrets: {new: {x-swarmpy: {keys: {a: {file: present}}}}}",
            "a.file: files and variables",
        ),
        ("secrets: {word: {name: other_word, file: present}}", "word.file: files and variables"),
    ],
)
def test_keys_that_need_the_host_are_located_errors(rest: str, error: str) -> None:
    with pytest.raises(InvalidManifest) as raised:
        load(WEB + rest)
    assert error in raised.value.message
    assert raised.value.message.startswith("compose.yaml:4:")
    assert "canary" not in raised.value.message
    assert os.getcwd() not in raised.value.message  # noqa: PTH109


def test_variables_take_their_defaults_and_are_never_inherited() -> None:
    [service] = load(WEB + "    environment: {A: '${CANARY:-default}'}").spec.services
    assert service.task.containers[0].environment == {"A": "default"}


def test_a_name_without_a_value_is_taken_from_the_variables() -> None:
    text = WEB + "    environment: [A]"
    [service] = load_stack_text(text, name="shop", deployed={}, variables="A=1").spec.services
    assert service.task.containers[0].environment == {"A": "1"}


def test_a_service_or_job_that_a_profile_leaves_out_causes_a_warning() -> None:
    job = "{image: a, profiles: [x], triggers: {manual: true}}"
    loaded = load(f"{WEB}  db: {{image: a, profiles: [x]}}\njobs: {{j: {job}}}")
    assert [line.partition(" ")[2] for line in loaded.warnings if "not deployed" in line] == [
        f"{path}: is not deployed, add x to COMPOSE_PROFILES under Variables"
        for path in ("services.db", "jobs.j")
    ]


def test_deployed_configs_and_secrets_keep_their_content() -> None:
    loaded = load(WEB + "configs: {conf: {file: present}}\nsecrets: {word: {environment: CANARY}}")
    assert loaded.kept == (("config", "shop_conf"), ("secret", "shop_word"))
    assert [item.data for item in (*loaded.spec.configs, *loaded.spec.secrets)] == [b"", b""]
    assert len([line for line in loaded.warnings if "deployed content is kept" in line]) == 2


def test_a_self_contained_text_loads_as_its_file_does(tmp_path: Path) -> None:
    text = (
        WEB
        + "    volumes: ['/srv/../data:/data']\n  copy: {extends: web}\nconfigs: {c: {content: x}}"
    )
    (tmp_path / "own.yaml").write_text(text)
    assert load(text).spec == load_stack([tmp_path / "own.yaml"], name="shop", environment={}).spec


def test_the_name_is_validated() -> None:
    with pytest.raises(InvalidInput, match="invalid stack name"):
        load_stack_text(WEB, name="a b", deployed={})
