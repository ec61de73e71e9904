"""How a stack's stored variables combine with the shell, env files and `env_file: .env`."""

import os
from pathlib import Path

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack, load_stack_text

WEB = "name: shop\nservices: {web: {image: web, %s}}\n"


@pytest.fixture
def load(tmp_path):
    def load(text, stored, files=None, *, shell=None, env_files=()):
        for name, content in {"compose.yaml": text, **(files or {})}.items():
            (tmp_path / name).write_text(content)
        return load_stack(
            [tmp_path / "compose.yaml"],
            name=None,
            environment=shell or {},
            env_files=[tmp_path / name for name in env_files],
            stored=lambda stack: {"shop": stored}[stack],
        )

    return load


def environment(loaded):
    return dict(loaded.spec.services[0].task.containers[0].environment)


@pytest.mark.parametrize("use", ["environment: [A]", "environment: {A: $A}", "env_file: .env"])
@pytest.mark.parametrize(
    ("shell", "env_files", "stored", "expected"),
    [
        ({"A": "shell"}, ["given"], {"A": "stored"}, "shell"),
        ({}, ["given"], {"A": "stored"}, "given"),
        ({}, ["given"], {"A": None}, "given"),
        ({}, ["empty"], {"A": "stored"}, "stored"),
        ({}, [], {"A": "$literal"}, "$literal"),
        ({}, [], {"A": ""}, ""),
        ({}, [], {}, "default"),
    ],
)
def test_the_order_of_the_sources(load, use, shell, env_files, stored, expected):
    files = {".env": "A=default", "given": "A=given", "empty": ""}
    loaded = load(WEB % use, stored, files, shell=shell, env_files=env_files)
    assert environment(loaded) == {"A": expected}
    assert loaded.warnings == []
    assert loaded.implicit_variables.isdisjoint(stored)


@pytest.mark.parametrize(
    ("use", "expected", "unused"),
    [
        ("env_file: ./.env", {"A": "stored", "URL": "db/stored"}, ["B"]),
        ("env_file: [{path: .env, format: raw}]", {"A": "stored", "URL": "db/$A"}, ["B"]),
        ("env_file: [other, .env]", {"A": "stored", "B": "other", "URL": "db/stored"}, ["B"]),
        ("env_file: [.env, other]", {"A": "other", "B": "other", "URL": "db/stored"}, ["B"]),
        ("env_file: .env, environment: {A: own}", {"A": "own", "URL": "db/stored"}, ["B"]),
        ("environment: [URL, B]", {"URL": "db/stored", "B": "stored"}, []),
    ],
)
def test_only_the_keys_of_the_default_env_file_are_overridden(load, use, expected, unused):
    files = {".env": "A=changeme\nURL=db/$A", "other": "A=other\nB=other"}
    loaded = load(WEB % use, {"A": "stored", "B": "stored"}, files)
    assert environment(loaded) == expected
    assert [x.objects[0] for x in loaded.findings if x.code == "UnusedVariable"] == unused


@pytest.mark.parametrize(
    "secret",
    [
        "environment: KEY",
        "environment: '${UNSET:-KEY}'",
        "content: 'user:${UNSET:-$KEY}$$A'",
        "x-swarmpy: {keys: {a: {environment: KEY}}}",
        "x-swarmpy: {keys: {a: $KEY}}",
    ],
)
@pytest.mark.parametrize("entry", [".env", "[{path: .env, required: false}]"])
def test_stored_variables_stand_in_for_a_missing_file_except_those_of_secrets(load, entry, secret):
    text = WEB % f"env_file: {entry}, secrets: [s]" + f"secrets: {{s: {{{secret}}}}}"
    stored = {"A": "a", "KEY": "private"}
    in_editor = load_stack_text(text, name="shop", deployed={}, stored=stored)
    for loaded in (load(text, stored), in_editor):
        assert environment(loaded) == {"A": "a"}
        assert "private" in str(loaded.spec.secrets)
        assert "UnusedVariable" not in str(loaded.findings)


@pytest.mark.parametrize(
    ("use", "stored"),
    [("env_file: .env", {}), ("env_file: [.env, b]", {"A": "a"}), ("label_file: .env", {"A": "a"})],
)
def test_any_other_missing_file_is_an_error(load, use, stored):
    with pytest.raises(InvalidManifest, match="No such file"):
        load(WEB % use, stored)
    with pytest.raises(InvalidManifest, match="files on the server"):
        load_stack_text(WEB % use, name="shop", deployed={}, stored=stored)


@pytest.mark.parametrize("files", [{}, {".env": "A=changeme"}])
def test_an_unreadable_value_for_the_default_env_file_is_implicit(load, files):
    assert "A" in load(WEB % "env_file: .env", {"A": None}, files).implicit_variables


def test_an_env_file_in_a_pipe_can_refer_to_a_stored_variable(load):
    reader, writer = os.pipe()
    os.write(writer, b"URL=db/$A")
    os.close(writer)
    try:
        loaded = load(WEB % "environment: [URL]", {"A": "a"}, env_files=[Path(f"/dev/fd/{reader}")])
    finally:
        os.close(reader)
    assert (environment(loaded), loaded.warnings) == ({"URL": "db/a"}, [])
