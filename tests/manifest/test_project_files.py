"""What is read from the sources of a project's bind mounts."""

import os
from pathlib import Path

import pytest

from swarmpy.manifest.load import load_stack, load_stack_text


@pytest.fixture
def project(tmp_path: Path) -> Path:
    (tmp_path / "project/conf").mkdir(parents=True)
    (tmp_path / "project/conf/a").write_bytes(b"\xff\r\n")
    (tmp_path / "private").write_text("private")
    return tmp_path / "project"


def describe(project: Path, source: str, more: str = ""):
    file = project / "compose.yaml"
    file.write_text(
        f"services:\n  web: {{image: app, volumes: ['{source}:/x:ro']}}\n{more}", "utf-8"
    )
    [found] = load_stack([file], name="shop", environment={"PWD": str(project)}).bind_sources
    return found


def contents(source):
    return {entry.path: entry.data for entry in source.content.entries if not entry.directory}


@pytest.mark.parametrize(
    "text", ["./conf", "./conf/", ".//x/../conf", "../project/conf", "$PWD/conf"]
)
def test_every_spelling_has_the_same_name_and_bytes(project, text):
    source = describe(project, text)
    assert (source.name, contents(source)) == ("./conf", {"a": b"\xff\r\n"})


def test_links_inside_the_project_are_followed_and_dangling_ones_are_skipped(project):
    (project / "shared ü").write_text("shared")
    (project / "conf/b ü").symlink_to("../shared ü")
    (project / "conf/.#a").symlink_to("user@host.1234")
    assert contents(describe(project, "./conf")) == {"a": b"\xff\r\n", "b ü": b"shared"}


def test_a_project_can_be_reached_through_a_link(project):
    (project.parent / "current").symlink_to(project)
    assert contents(describe(project.parent / "current", "./conf")) == {"a": b"\xff\r\n"}


@pytest.mark.parametrize(
    ("prepare", "error"),
    [
        (lambda path: path.symlink_to("../../private"), "is a link that leaves the project"),
        (lambda path: path.symlink_to("/no/such/file"), "is a link that leaves the project"),
        (lambda path: path.symlink_to("."), "cannot be read: Too many levels of symbolic links"),
        (os.mkfifo, "contains b, which is a socket, a pipe or a device"),
        (lambda path: path.write_bytes(bytes(17 << 20)), "is larger than 16 MiB"),
        (lambda path: path.with_name("\udcff").touch(), "a file name that is not UTF-8"),
        (lambda path: [path.with_name(str(n)).touch() for n in range(5000)], "than 5000 entries"),
    ],
)
def test_what_cannot_travel_has_a_reason_and_no_content(project, prepare, error):
    prepare(project / "conf/b")
    source = describe(project, "./conf")
    assert error in source.error
    assert not source.HasField("content")


def test_files_outside_the_project_are_never_read(project):
    relative, absolute = (describe(project, path) for path in ("../private", "$PWD/../private"))
    assert (relative.name, relative.error) == ("../private", "is outside the project's directory")
    assert (absolute.name, absolute.error, absolute.create) == ("", "", False)
    assert not contents(relative) | contents(absolute)


def test_the_files_of_an_inactive_service_are_not_sent(project):
    inactive = "  off: {image: app, profiles: [x], volumes: ['./conf:/x']}"
    assert describe(project, "./data", inactive).name == "./data"


def test_a_text_from_the_dashboard_reads_nothing(project):
    text = f"services: {{web: {{image: app, volumes: ['{project}/conf/a:/x']}}}}"
    [source] = load_stack_text(text, name="shop", deployed={}).bind_sources
    assert {field.name for field, _ in source.ListFields()} == {"path", "create", "has_writer"}


def test_a_git_directory_is_left_out(project):
    (project / "conf/.git").mkdir()
    (project / "conf/.git/config").write_text("token")
    assert list(contents(describe(project, "./conf"))) == ["a"]
