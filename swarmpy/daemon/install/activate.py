"""The last step of install.sh: `python -m swarmpy.daemon.install.activate BIN_DIR`.

It makes the version that runs it the current one, and links the command and its completions.
"""

import shutil
import sys
from pathlib import Path

from swarmpy import __version__
from swarmpy.daemon.install import completion
from swarmpy.daemon.install.layout import Prefix, own_environment, prefix_of
from swarmpy.daemon.settings import default_state_dir, is_member
from swarmpy.errors import SwarmPyError, WrongState

COMMAND = Path("bin/swarmpy")
ENTRY_POINT = b"swarmpy.cli.main"


def activate(prefix: Prefix, environment: Path, bin_dir: Path) -> None:
    """Raises WrongState if another program has the command's path, and OSError."""
    command = bin_dir / COMMAND.name
    if command.exists() and not (command.is_file() and ENTRY_POINT in command.read_bytes()):
        raise WrongState(
            f"{command} exists and is not SwarmPy's command",
            remedy="remove it, or use another --bin-dir",
        )
    links = {command: COMMAND}
    if bin_dir.name == "bin":  # shells look for completions only beside such a directory
        for script in completion.SCRIPTS.values():
            if (environment / script).exists():
                links[bin_dir.parent / script] = script
    with prefix.locked():
        prefix.add_links(links)
        prefix.activate(environment)


def _next_steps(command: Path) -> str:
    lines = [f"SwarmPy {__version__} is installed as {command}."]
    found = shutil.which(command.name)
    if found is None:
        lines.append(f"Add {command.parent} to your PATH.")
    elif not command.samefile(found):
        lines.append(f"warning: {found} comes first on your PATH; remove it.")
    if _has_node():
        lines.append("To restart this host's node with this version, run: swarmpy upgrade")
    else:
        lines.append("Check this host with swarmpy doctor, then run swarmpy init or swarmpy join.")
    return "".join(f"{line}\n" for line in lines)


def _has_node() -> bool:
    try:
        return is_member(default_state_dir())
    except OSError:
        return False


def main() -> int:
    environment, bin_dir = own_environment(), Path(sys.argv[1])
    prefix = prefix_of(environment)
    assert prefix is not None
    try:
        activate(prefix, environment, bin_dir)
    except SwarmPyError as error:
        sys.stderr.write(f"error: {error.message}\nhint: {error.remedy}\n")
        return 1
    except OSError as error:
        sys.stderr.write(f"error: {error}\nhint: run as root, or use another --bin-dir\n")
        return 1
    sys.stderr.write(_next_steps(bin_dir / COMMAND.name))
    return 0


if __name__ == "__main__":
    sys.exit(main())
