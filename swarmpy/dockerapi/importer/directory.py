"""Checks the rendered files with the Compose loader, and writes them to a directory."""

import os
import tempfile
from pathlib import Path

from swarmpy.dockerapi.importer.render import SCRIPT, Rendered
from swarmpy.errors import AlreadyExists, InvalidInput
from swarmpy.manifest.load import load_stack


def compose_problems(rendered: Rendered) -> list[str]:
    """Return what `stack deploy` will report about the files once the secrets are supplied."""
    problems = []
    with tempfile.TemporaryDirectory() as scratch:
        _write(Path(scratch), rendered.files | dict.fromkeys(rendered.secrets.values(), b"value"))
        for path in rendered.stacks.values():
            try:
                loaded = load_stack([Path(scratch, path)], name=None, environment={})
                problems += loaded.important_warnings
            except InvalidInput as error:
                problems += [f"fix before deploying: {line}" for line in error.message.split("\n")]
    return [text.replace(f"{scratch}/", "") for text in problems]


def write_directory(rendered: Rendered, directory: Path, *, overwrite: bool) -> None:
    """Write the files, readable only by their owner: environment variables may be passwords.

    Raises:
        AlreadyExists: a file exists and `overwrite` is not set. Nothing is written.
        InvalidInput: the directory cannot be written.
    """
    existing = [path for path in rendered.files if os.path.lexists(directory / path)]
    if existing and not overwrite:
        raise AlreadyExists(
            f"{directory / existing[0]} already exists",
            remedy="choose another directory, or pass --force to overwrite",
        )
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        for path in existing:
            if (directory / path).is_dir():
                raise InvalidInput(f"{directory / path} is a directory", remedy="remove it")
        with tempfile.TemporaryDirectory(dir=directory) as staging:
            _write(Path(staging), rendered.files)
            for parent in {Path(p).parent for p in (*rendered.files, *rendered.secrets.values())}:
                (directory / parent).mkdir(mode=0o700, exist_ok=True)
            for path in rendered.files:
                Path(staging, path).replace(directory / path)  # does not follow a symlink
    except OSError as error:
        message = f"cannot write to {directory}: {error.strerror}"
        raise InvalidInput(message, remedy="choose another directory") from None


def _write(directory: Path, files: dict[str, bytes]) -> None:
    for path, data in files.items():
        file = directory / path
        file.parent.mkdir(exist_ok=True)
        file.write_bytes(data)
        file.chmod(0o700 if path == SCRIPT else 0o600)
