"""An account without root on the client's machine, with SwarmPy's repository and no installation.

Packages come from a directory with each pinned version, and a newer one that must not be used.
"""

import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from tests.e2e.paths import REPO_ROOT
from tests.e2e.remote import ssh_hosts
from tests.e2e.upgrade.installer import SITE_PACKAGES, WHEELHOUSE, copy_checkout, write_wheel
from tests.e2e.upgrade.test_pinned_install import NEWEST

USER = "worker"
HOME = f"/mnt/{USER}"
REPOSITORY = f"{HOME}/swarmpy"
PLACEHOLDER_URL = "https://git.example.com/swarmpy.git"
"""How the manual names the repository."""
PINS = re.findall(
    r"^([\w.-]+)==(\S+)", (REPO_ROOT / "swarmpy/constraints.txt").read_text(), re.MULTILINE
)
ENVIRONMENT = {
    "HOME": HOME,
    "PATH": f"{HOME}/.local/bin:/usr/bin:/bin",
    "LANG": "C.UTF-8",
    "PIP_CONFIG_FILE": "/dev/null",
    "PIP_NO_INDEX": "1",
    "PIP_FIND_LINKS": f"{HOME}/wheels",
    "PIP_COMPILE": "no",
}
COMMIT_ALL = f"""
cd {REPOSITORY}
git init -q
git add .
git -c user.name=test -c user.email=test@example.com commit -q -m All
"""


@dataclass(frozen=True)
class Workstation:
    laptop: ssh_hosts.Laptop

    @classmethod
    def create(cls, laptop: ssh_hosts.Laptop) -> Workstation:
        station = cls(laptop)
        laptop.host.exec("useradd", "-m", "-d", HOME, USER)
        checkout = copy_checkout(station.home / "swarmpy")
        shutil.copytree(REPO_ROOT / "scripts", checkout / "scripts")
        wheels = shutil.copytree(WHEELHOUSE, station.home / "wheels")
        for name, pinned in PINS:
            for number in (pinned, NEWEST):
                write_wheel(wheels, name, number, {f"{name}.pth": SITE_PACKAGES})
        station.own_files()
        station.run(COMMIT_ALL)
        return station

    @property
    def home(self) -> Path:
        """The user's home directory, as this machine sees it."""
        return self.laptop.host.root / "home" / USER

    def own_files(self) -> None:
        """Give the user the files that the test has put into `home`."""
        self.laptop.host.exec("chown", "-hR", USER, HOME)

    def create_python(self, directory: str) -> str:
        """Create an environment with only pip, and return a PATH that starts with it."""
        self.run(f"{Path(sys.executable).resolve()} -m venv --clear {directory}")
        return f"{directory}/bin:{ENVIRONMENT['PATH']}"

    def run(self, script: str, *, directory: str = HOME, code: int = 0, **variables: str) -> str:
        """Run a script as CI runners do, without a terminal. Return its stdout and stderr."""
        as_user = ("setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups")
        shell = ("bash", "--noprofile", "--norc", "-e", "-o", "pipefail", "-c", script)
        result = subprocess.run(
            self.laptop.host.inside(*as_user, "env", "-C", directory, *shell),
            env=ENVIRONMENT | variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=ssh_hosts.COMMAND_S,
            start_new_session=True,
            check=False,
        )
        assert result.returncode == code, result.stdout
        return result.stdout
