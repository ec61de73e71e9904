"""A stored value may not select the deployer's private files or variables."""

import os
import subprocess

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack

PRIVATE = "PRIVATE=hunter2\n"
SERVICE = "services: {base: {image: web}}\n"
TRACKED = {
    "app.conf": "A=tracked\n",
    "Dockerfile": "FROM web\nARG FILE VERSION\nENV SRC=conf/$FILE\nCOPY --chown=$VERSION $SRC /",
    "conf/a.conf": "A=a\n",
    "mixed/a.conf": "A=a\n",
    "mixed/Dockerfile": "FROM web\n",
    "ignoring/Dockerfile": "FROM web\n",
    "ignoring/.dockerignore": "cache\n",
    "part.yaml": SERVICE,
    "mixed/part.yaml": SERVICE,
    "reads.yaml": "services: {base: {image: web, env_file: local.txt}}\n",
    "relative.yaml": "services: {base: {image: web, env_file: a.conf}}\n",
}
UNTRACKED = {
    "local.txt": PRIVATE,
    "local.yaml": SERVICE,
    "mixed/.env": PRIVATE,
    "ignoring/cache/x": PRIVATE,
    "other/a.conf": PRIVATE,
    "../home/private.txt": PRIVATE,
    "../home/part.yaml": SERVICE,
}


def web(keys, rest=""):
    return f"services:\n  web: {{image: web, {keys}}}\n{rest}"


def inactive(keys):
    return f"  off: {{image: web, profiles: [a], {keys}}}"


def config(source):
    return web("configs: [c]", f"configs: {{c: {{{source}}}}}")


def build(keys):
    return web(f"build: {{{keys}}}")


def write(directory, files):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def track(directory, *names):
    for arguments in (["init", "--quiet"], ["add", *names]):
        subprocess.run(["git", *arguments], cwd=directory, check=True)


@pytest.fixture
def project(tmp_path, monkeypatch):
    directory = tmp_path / "project"
    write(directory, TRACKED | UNTRACKED)
    (directory / "link").symlink_to("../home/private.txt")
    (directory / "inner-link").symlink_to("local.txt")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    return directory


@pytest.fixture
def repository(project):
    track(project, "link", "inner-link", *TRACKED)
    return project


def load(directory, text, stored, *, shell=None, env_files=()):
    (directory / "compose.yaml").write_text(text)
    return load_stack(
        [directory / "compose.yaml"],
        name="shop",
        environment={"TOKEN": "hunter2", **(shell or {})},
        env_files=[directory / name for name in env_files],
        stored=lambda _stack: stored,
    )


def refusal(directory, text, stored, **options):
    """Return the error of a project, or "" if it loads."""
    try:
        load(directory, text, stored, **options)
    except InvalidManifest as error:
        return f"{error.message}\n{error.remedy}"
    return ""


FILE = config('file: "${X:-app.conf}"')
REFUSED = [
    (FILE, "~/private.txt"),
    (FILE, "../home/private.txt"),
    (FILE, "conf/../local.txt"),
    (FILE, "link"),
    (FILE, "inner-link"),
    (FILE, ".git/config"),
    (FILE, "/proc/self/environ"),
    (config('file: "${UNSET:-${X}}"'), "local.txt"),
    (config('file: "${X:+local.txt}"'), "1"),
    (config("x-swarmpy: {keys: {k: {file: $X}}}"), "local.txt"),
    (config("environment: $X"), "TOKEN"),
    (web("secrets: [s]", "secrets: {s: {environment: $X}}"), "TOKEN"),
    (web("init: true", "secrets: {unused: {file: $X}}"), "local.txt"),
    (web("environment: [$X]"), "TOKEN"),
    (web("environment: [$X], build: {args: [TOKEN]}"), "TOKEN"),
    (build("context: mixed, additional_contexts: {more: $X}"), "mixed"),
    (web("environment: [$X]", "---\nservices: {web: {environment: [A=1]}}"), "TOKEN"),
    (web("env_file: $X"), "local.txt"),
    (web("env_file: [{path: $X, required: false}]"), "local.txt"),
    (web("label_file: [$X]"), "local.txt"),
    (web("security_opt: [$X]"), "seccomp=local.txt"),
    (web("x-swarmpy: {containers: {side: {image: web, env_file: $X}}}"), "local.txt"),
    (web("volumes: ['$X:/x']"), "./local.txt"),
    (web("volumes: ['$X:/x']"), "./mixed"),
    (web("volumes: ['$X:/x']"), "./inner-link"),
    (web("volumes: [{type: bind, source: $X, target: /x}]"), "mixed"),
    (web("volumes: ['$X:/x']", inactive("volumes: [./mixed:/x]")), "./mixed"),
    (web("volumes_from: [$X]", inactive("volumes: [./mixed:/x]")), "off"),
    (web("volumes_from: [off]", inactive("volumes: ['$X:/x']")), "./mixed"),
    (web("extends: $X, profiles: !reset []", inactive("env_file: local.txt")), "off"),
    (web("extends: {file: $X, service: base}"), "local.yaml"),
    (web("extends: {file: $X, service: base}"), "reads.yaml"),
    (web("init: true", "include: [$X]"), "../home/part.yaml"),
    (web("init: true", "include: [$X]"), "local.txt"),
    (web("init: true", "include: [$X]"), "reads.yaml"),
    (web("init: true", "include: [{path: [$X]}]"), "mixed/part.yaml"),
    (web("init: true", "include: [{path: part.yaml, env_file: $X}]"), "local.txt"),
    (web("init: true", "include: [{path: relative.yaml, project_directory: $X}]"), "other"),
    (web("build: $X"), "mixed"),
    (build("context: $X"), "~"),
    (build("context: conf, dockerfile: $X"), "../local.txt"),
    (build("additional_contexts: {more: $X}"), "mixed"),
    (build("additional_contexts: [$X]"), "more=oci-layout:///home/images"),
    (build("args: [$X]"), "TOKEN"),
    (build("args: {FILE: $X}"), "../local.txt"),
    (build('dockerfile_inline: "FROM web:$X"'), "1\nCOPY . /"),
    (build('dockerfile_inline: "FROM web\\nCOPY $X /"'), "loc*"),
    (build('dockerfile_inline: "FROM web\\nRUN $X"'), "--mount=target=/c cp -r /c /d"),
    (build("ssh: [$X]"), "default"),
    (build("ssh: {key: $X}"), "~/private.txt"),
    (build("cache_from: [$X]"), "type=local,src=/home"),
    (build("cache_to: ['type=registry,ref=$X']"), 'a,"TYPE=local",dest=/home'),
    (build("cache_to: ['type=gha,scope=$X']"), "a,url=http://localhost"),
    (build("secrets: [{source: s, target: $X}]") + "secrets: {s: {file: app.conf}}", "a,src=/x"),
]  # fmt: skip


@pytest.mark.parametrize(("text", "value"), REFUSED)
def test_a_stored_value_selects_nothing_private(repository, text, value):
    error = refusal(repository, text, {"X": value})
    assert "the stored value of X selects" in error
    assert "hunter2" not in error
    assert "stored value" not in refusal(repository, text, {"X": value}, shell={"X": value})


@pytest.mark.parametrize(
    ("text", "value"),
    [
        (FILE, "conf/a.conf"),
        (FILE, ""),
        (config("environment: X"), "a password"),
        (config("environment: $X"), "X"),
        (web("environment: [A=$X, TOKEN], env_file: [local.txt, 'conf/$X.conf']"), "a"),
        (web("env_file: [{path: $X, required: false}]"), "absent"),
        (web("volumes: ['$X:/x']"), "./conf"),
        (web("volumes: ['$X:/x']"), "./absent"),
        (web("volumes: ['$X:/x']"), "/etc"),
        (web("volumes: ['$X:/x']"), "~/private.txt"),
        (web("volumes: [{type: bind, source: ./mixed, target: $X}]"), "/x"),
        (web("init: true", inactive("env_file: $X")), "local.txt"),
        (web("init: true", "include: [$X]"), "part.yaml"),
        (web("extends: {file: $X, service: base}"), "part.yaml"),
        (web("build: $X"), "ignoring"),
        (web("build: 'https://git.example/a.git#$X'"), "main"),
        (build("dockerfile: $X"), "mixed/Dockerfile"),
        (build("args: {VERSION: $X}, target: $X, ssh: [default]"), "1.2"),
        (build("args: {FILE: $X}"), "a.conf"),
        (build('dockerfile_inline: "FROM web:$X\\nCOPY . /"'), "1.2"),
        (build("cache_from: ['$X', 'type=registry,ref=$X', 'type=gha,scope=$X']"), "cache"),
    ],
)
def test_ordinary_uses_are_accepted(repository, text, value):
    write(repository, {".env": PRIVATE})
    assert refusal(repository, text, {"X": value}) == ""


def test_the_refusal_names_the_place_the_file_and_the_remedy(repository):
    error = refusal(repository, FILE, {"X": "local.txt"})
    assert f"compose.yaml:3:21: the stored value of X selects {repository}/local.txt" in error
    assert "also set X in your shell" in error


@pytest.mark.parametrize("env_file", [".env", "given"])
@pytest.mark.parametrize(
    ("content", "use", "is_refused"),
    [
        ("X=local.txt", "X", False),
        ("Y=./$X", "Y", True),
        ("X=$X", "X", True),
        ("X", "X", True),
    ],
)
def test_an_env_file_supplies_a_value_or_passes_it_on(
    repository, env_file, content, use, is_refused
):
    write(repository, {env_file: content})
    env_files = [] if env_file == ".env" else [env_file]
    error = refusal(repository, config(f"file: ${use}"), {"X": "local.txt"}, env_files=env_files)
    assert ("the stored value of X selects" in error) == is_refused


def test_another_value_in_the_default_env_file_is_not_substituted(repository):
    write(repository, {".env": "X=app.conf"})
    assert "selects" in refusal(repository, FILE, {"X": "local.txt"})


def test_a_stored_profile_activates_no_further_private_file(repository):
    debug = "  debug: {image: web, profiles: [debug], env_file: local.txt}"
    stored = {"COMPOSE_PROFILES": "debug"}
    assert "COMPOSE_PROFILES selects" in refusal(repository, web("init: true", debug), stored)
    assert refusal(repository, web("env_file: local.txt", debug), stored) == ""


def test_a_pipe_is_refused_before_it_is_opened(repository):
    os.mkfifo(repository / "pipe")
    assert "selects" in refusal(repository, FILE, {"X": "pipe"})


@pytest.mark.parametrize("is_home_tracked", [False, True])
@pytest.mark.parametrize(
    ("text", "value", "reason"),
    [
        (FILE, "local.txt", ""),
        (FILE, "~/private.txt", "is outside the project"),
        (FILE, "link", "is outside the project"),
        (FILE, "mixed/.env", "is an env file"),
        (web("env_file: $X"), "local.txt", "is an env file"),
        (web("volumes: ['$X:/x']"), "./mixed", "is an env file"),
    ],
)
def test_without_git_the_project_is_its_directory(project, is_home_tracked, text, value, reason):
    if is_home_tracked:
        track(project.parent, "home")
    error = refusal(project, text, {"X": value})
    assert reason in error
    assert bool(error) == bool(reason)
