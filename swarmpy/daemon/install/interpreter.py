"""Says which Python a node runs, and who updates it."""

import subprocess
from pathlib import Path

from swarmpy.daemon.install.layout import prefix_of

SYSTEM_DIRECTORY = Path("/usr/bin")


def describe(executable: Path) -> str:
    """Return the version and real path of an environment's Python, and who updates it.

    Raises:
        OSError: it has been removed.
    """
    python, environment = executable.resolve(), executable.parent.parent.resolve()
    output = subprocess.run([python, "-V"], capture_output=True, text=True, check=False).stdout
    version = output.removeprefix("Python ").strip()
    return f"{version} ({python}); {_updater(environment, python)}"


def _updater(environment: Path, python: Path) -> str:
    if python.parent == SYSTEM_DIRECTORY:
        return "the system's package manager updates it"
    prefix = prefix_of(environment)
    if prefix is None or not python.is_relative_to(prefix.pythons):
        return "you update it, because SwarmPy did not install it"
    if python.relative_to(prefix.pythons).parts[0].startswith("archive-"):
        return "you update it, by passing a newer --python-archive to an upgrade"
    return "an upgrade of SwarmPy updates it"
