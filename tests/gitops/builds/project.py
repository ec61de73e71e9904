"""Loads the builds of some files, as the leader does for a commit."""

import tempfile
from contextvars import copy_context
from pathlib import Path

from swarmpy.errors import InvalidInput
from swarmpy.gitops.builds.inputs import resolve_builds
from swarmpy.manifest.checkout import CHECKOUT, Checkout
from swarmpy.manifest.load import load_stack
from swarmpy.pb.git_pb2 import GitCommit, GitSource

WEB = "services: {web: {build: %s}}"


def inputs_of(directory, files, stored_files=(), commit=None, **variables):
    """A value of `files` that is a path is a link, and `sub` is a submodule."""
    root = Path(tempfile.mkdtemp(dir=directory)).resolve()
    for name, content in ({"compose.yaml": WEB % ".", "Dockerfile": "FROM base"} | files).items():
        (path := root / name).parent.mkdir(parents=True, exist_ok=True)
        path.symlink_to(content) if isinstance(content, Path) else path.write_text(content)
    secrets = {"files": dict.fromkeys(stored_files, b"x")}
    source = GitSource(name="shop", spec={"build": True}, secrets=secrets)
    missing = {root / "sub": InvalidInput("submodule sub: refused")}

    def load():
        CHECKOUT.set(checkout := Checkout(root, Path("/none"), missing))
        loaded = load_stack([root / "compose.yaml"], name="shop", environment=variables)
        return resolve_builds(
            source, commit or GitCommit(), checkout, loaded, variables.values(), {}
        )

    return copy_context().run(load)
