"""Writes the completion scripts: `python -m swarmpy.daemon.install.completion ENVIRONMENT`."""

import os
import subprocess
import sys
from pathlib import Path

SCRIPTS = {
    "bash": Path("share/bash-completion/completions/swarmpy"),
    "zsh": Path("share/zsh/site-functions/_swarmpy"),
    "fish": Path("share/fish/vendor_completions.d/swarmpy.fish"),
}
"""Where each shell looks for them, relative to a directory such as /usr/local."""
ZSH_FIRST_CALL = '_swarmpy_completion "$@"\n'
"""zsh runs the file as the completion function the first time, so it has to complete too."""


def write_scripts(environment: Path) -> None:
    """Write the scripts of an environment's `swarmpy` command into that environment."""
    for shell, relative_path in SCRIPTS.items():
        script = subprocess.run(
            [environment / "bin" / "swarmpy"],
            env={**os.environ, "_SWARMPY_COMPLETE": f"source_{shell}"},
            stdout=subprocess.PIPE,
            text=True,
            check=True,
        ).stdout
        path = environment / relative_path
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{script.strip()}\n{ZSH_FIRST_CALL if shell == 'zsh' else ''}")


if __name__ == "__main__":
    write_scripts(Path(sys.argv[1]))
