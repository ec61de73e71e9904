"""Real Git repositories, as the projects of deployments."""

import os
import subprocess


def git(directory, *words):
    identity = ("-c", "user.name=Test", "-c", "user.email=test@example.com")
    command = ["git", "-C", str(directory), *identity, *map(str, words)]
    environment = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
    return subprocess.check_output(command, env=environment, text=True).strip()


def commit(directory, files):
    """Write and commit files. Return the commit's ID."""
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    git(directory, "add", "--all")
    git(directory, "commit", "-q", "--allow-empty", "-m", f"Change {directory.name}")
    return git(directory, "rev-parse", "HEAD")


def repository(directory, url, files):
    directory.mkdir(parents=True, exist_ok=True)
    git(directory, "init", "-q", "-b", "main")
    if url:
        git(directory, "remote", "add", "origin", url)
    commit(directory, files)
    return directory


def clone(source, directory, url, *flags):
    """Clone a local repository, as if from `url`."""
    git(source, "clone", "-q", *flags, f"file://{source}", directory)
    git(directory, "remote", "set-url", "origin", url)
    return directory
