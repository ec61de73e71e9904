"""The stack commands in a subdirectory of a project."""

import os
from pathlib import Path

import pytest

from swarmpy.cli.default_file import default_file
from swarmpy.manifest.load import load_stack

COMPOSE = """
services:
  web: {image: 'web:${TAG}', env_file: web.env, configs: [page]}
configs: {page: {file: ./page.html}}
"""
FILE = "../../compose.yaml"
OTHER_USER = 54321


@pytest.fixture
def project(tmp_path, monkeypatch):
    """A project whose subdirectory src/app is the current directory."""
    directory = tmp_path / "shop"
    (directory / "src/app").mkdir(parents=True)
    files = {"compose.yaml": COMPOSE, ".env": "TAG=1", "web.env": "A=1", "page.html": "page"}
    for name, text in files.items():
        (directory / name).write_text(text)
    monkeypatch.chdir(directory / "src/app")
    for name in ("COMPOSE_PROJECT_NAME", "COMPOSE_FILE"):
        monkeypatch.delenv(name, raising=False)
    return directory


@pytest.mark.parametrize("name", [(), ("shop",)])
def test_deploying_from_a_subdirectory_changes_nothing(run, project, monkeypatch, name):
    Path(".env").write_text("TAG=2")
    Path("web.env").write_text("A=2")
    deployed = run("stack", "deploy", "-d", *name)
    assert (deployed.exit_code, f"file: {FILE}\n" in deployed.stderr) == (0, True)
    monkeypatch.chdir(project)
    planned = run("stack", "plan")
    assert (planned.exit_code, planned.stderr) == (0, "stack: shop\n")


def test_bind_sources_and_builds_are_those_of_the_projects_directory(project, monkeypatch):
    (project / "compose.yaml").write_text(
        "services: {web: {build: ., volumes: ['./data:/data', './page.html:/page:ro', '..:/up']}}"
    )
    (project / "Dockerfile").write_text("FROM scratch")
    below = load_stack(default_file(), name=None, environment={})
    monkeypatch.chdir(project)
    at_top = load_stack(default_file(), name=None, environment={})
    for field in ("spec", "bind_sources", "builds", "implicit_paths"):
        assert getattr(below, field) == getattr(at_top, field)


@pytest.mark.usefixtures("project")
@pytest.mark.parametrize("command", ["plan", "diff", "config", "ps", "history", "logs"])
def test_other_commands_find_the_project_too(run, command):
    run("stack", "deploy", "-d")
    result = run("stack", command)
    assert result.exit_code == 0, result.output
    assert result.stderr.startswith(f"file: {FILE}\nstack: shop\n")


@pytest.mark.usefixtures("project")
def test_the_file_is_not_deployed_as_another_stack(run, swarm):
    result = run("stack", "deploy", "-d", "other")
    assert result.exit_code == 2
    assert f"no Compose file was given; {FILE} is not used" in result.stderr
    assert not swarm.rows("stacks")
    assert run("stack", "deploy", "-d", "-c", FILE, "other").exit_code == 0


def test_the_override_file_is_looked_for_beside_the_file(run, project):
    Path("compose.override.yaml").touch()
    assert "is not read" not in run("stack", "config").stderr
    (project / "compose.override.yaml").touch()
    assert f"-c {FILE} -c ../../compose.override.yaml" in run("stack", "config").stderr


@pytest.mark.usefixtures("project")
@pytest.mark.parametrize("command", ["config", "ps"])
@pytest.mark.parametrize("variable", ["COMPOSE_PROJECT_NAME", "COMPOSE_FILE"])
def test_a_subdirectory_that_selects_another_project_gets_no_file(run, command, variable):
    Path(".env").write_text(f"A=1\nexport {variable}=staging\n")
    result = run("stack", command)
    assert result.exit_code == 2
    assert f"{FILE} is not used, because .env in this directory sets {variable}" in result.stderr


@pytest.mark.usefixtures("project")
def test_compose_file_in_the_shell_ends_the_search(run, monkeypatch):
    monkeypatch.setenv("COMPOSE_FILE", "other.yaml")
    assert "COMPOSE_FILE is set" in run("stack", "config").stderr


def test_the_nearest_file_is_used(project):
    (project / "src/docker-compose.yml").touch()
    assert default_file() == [Path("../docker-compose.yml")]


def test_the_parents_are_those_that_the_shell_shows(project, tmp_path, monkeypatch):
    (tmp_path / "library").mkdir()
    (project / "link").symlink_to(tmp_path / "library")
    monkeypatch.chdir(project / "link")
    monkeypatch.setenv("PWD", str(project / "link"))
    assert default_file() == [Path("../shop/compose.yaml")]


def test_a_deleted_directory_has_no_file(project):
    (project / "src/app").rmdir()
    assert default_file() == []


@pytest.mark.system
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("is_link", [False, True])
def test_another_users_file_is_used_only_in_that_users_directory(run, project, is_link):
    planted = project / "src/compose.yaml"
    if is_link:
        planted.symlink_to(project / "compose.yaml")
    else:
        planted.write_text(COMPOSE)
    os.lchown(planted, OTHER_USER, -1)
    result = run("stack", "deploy")
    assert result.exit_code == 2
    assert "../compose.yaml is not used, because it belongs to another user" in result.stderr
    os.chown(".", OTHER_USER, -1)  # as with sudo in a user's project
    assert default_file() == [Path("../compose.yaml")]
