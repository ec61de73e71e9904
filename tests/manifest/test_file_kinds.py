"""What the real Git says about the files of a bind source."""

import subprocess

import pytest

from swarmpy.manifest.load import load_stack
from swarmpy.pb.binds_pb2 import FileKind


def git(directory, *args):
    author = ("-c", "user.name=test", "-c", "user.email=test@example.com")
    subprocess.run(["git", *author, *args], cwd=directory, check=True, capture_output=True)


def track_files(directory):
    """Have Git track the files of a directory, and ignore its photos."""
    (directory / ".gitignore").write_text("*.jpg\n")
    git(directory, "init")
    git(directory, "add", "--all")


def write(directory, files):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def kinds(project):
    write(project, {"compose.yaml": "services: {web: {image: app, volumes: ['./site:/site']}}"})
    [source] = load_stack([project / "compose.yaml"], name="shop", environment={}).bind_sources
    found = source.content.kinds.items()
    return {name: FileKind.Name(kind).removeprefix("FILE_KIND_") for name, kind in found}


@pytest.mark.parametrize("is_in_hook", [False, True])
def test_each_path_has_its_kind(tmp_path, monkeypatch, is_in_hook):
    write(tmp_path / "site", {"d/a b\nç": "1", "d/db": "\0", "up/1.jpg": "1", "logo.jpg": "1"})
    track_files(tmp_path)
    git(tmp_path, "add", "--force", "site/logo.jpg")
    write(tmp_path / "site", {"new": "1"})
    if is_in_hook:
        monkeypatch.setenv("GIT_DIR", ".git")
    assert kinds(tmp_path) == {
        "d": "TRACKED_TEXT",
        "d/a b\nç": "TRACKED_TEXT",
        "d/db": "TRACKED_BINARY",
        "logo.jpg": "TRACKED_TEXT",
        "new": "UNCOMMITTED",
        "up": "IGNORED",
        "up/1.jpg": "IGNORED",
    }


def test_submodules_and_linked_directories_have_their_own_kinds(tmp_path):
    for name in ("site/theme", "shared"):
        write(tmp_path / name, {"a": "1", "1.jpg": "1"})
    track_files(tmp_path / "site/theme")
    git(tmp_path / "site/theme", "commit", "--no-gpg-sign", "--message=Start")
    (tmp_path / "site/link").symlink_to("../shared")
    track_files(tmp_path)
    found = kinds(tmp_path)
    assert found["theme/a"] == found["link/a"] == "TRACKED_TEXT"
    assert found["theme/1.jpg"] == found["link/1.jpg"] == "IGNORED"


def test_everything_in_an_ignored_directory_is_ignored(tmp_path):
    track_files(tmp_path)
    write(tmp_path, {"site/a": "1", ".gitignore": "site/"})
    assert kinds(tmp_path) == {"a": "IGNORED"}


def test_files_outside_a_repository_are_untracked(tmp_path):
    write(tmp_path, {"site/a": "1"})
    assert kinds(tmp_path) == {"a": "UNTRACKED"}


@pytest.mark.parametrize("fault", ["no program", "damaged index"])
def test_no_kind_is_known_if_git_fails(tmp_path, monkeypatch, fault):
    write(tmp_path, {"site/a": "1"})
    track_files(tmp_path)
    if fault == "no program":
        monkeypatch.setenv("PATH", str(tmp_path))
    else:
        write(tmp_path, {".git/index": "damaged"})
    assert kinds(tmp_path) == {}
