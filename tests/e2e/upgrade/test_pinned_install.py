"""install.sh installs the pinned versions, although newer ones are available."""

import shutil
import subprocess
import sys
import tarfile
from importlib.metadata import version

import pytest

from swarmpy import __version__
from swarmpy.cli.machine.package import WHEEL_NAME, build_wheel
from tests.e2e.upgrade.installer import (
    SITE_PACKAGES,
    WHEELHOUSE,
    InstalledHost,
    copy_checkout,
    write_wheel,
)
from tests.release.checkout import environment_for, release_tree

pytestmark = pytest.mark.timeout(600)

NEWEST = "999"
PACKAGE_ITSELF = """
import sys
from pathlib import Path
from swarmpy.cli.machine.package import WHEEL_NAME, build_wheel
Path(sys.argv[1], WHEEL_NAME).write_bytes(build_wheel())
"""


def offer_newer_dependency(wheels):
    write_wheel(wheels, "cronsim", NEWEST, {"cronsim.pth": SITE_PACKAGES})


def wheel_without_pins(directory):
    """Return a wheel of 0.2.0, which has no constraints and whose installer applies none."""
    command = [sys.executable, "-c", PACKAGE_ITSELF, directory]
    subprocess.run(command, env=environment_for(release_tree("0.2.0")), check=True)
    return directory / "swarmpy-0.2.0-py3-none-any.whl"


def installed_version(host, name):
    [found] = host.prefix.glob(f"current/lib/*/site-packages/{name}-*.dist-info")
    return found.stem.removeprefix(f"{name}-")


@pytest.fixture
def host(swarm):
    host = InstalledHost(swarm)
    (host.root / "tmp dir").mkdir()
    host.environment |= {"PIP_COMPILE": "no", "TMPDIR": str(host.root / "tmp dir")}
    offer_newer_dependency(host.root / "wheels")
    return host


def as_checkout(host):
    return copy_checkout(host.root / "checkout")


def as_wheel(host):
    (host.root / WHEEL_NAME).write_bytes(build_wheel())
    return host.root / WHEEL_NAME


def as_sdist(host):
    stem = f"swarmpy-{__version__}"
    with tarfile.open(host.root / f"{stem}.tar.gz", "w:gz", compresslevel=1) as sdist:
        sdist.add(as_checkout(host), stem)
    return sdist.name


def as_git_url(host):
    checkout = as_checkout(host)
    git = ["git", "-C", checkout, "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for arguments in (["init"], ["add", "."], ["commit", "-m", "All"]):
        host.run(*git, *arguments)
    return f"file://{checkout}"


@pytest.mark.parametrize(
    "source",
    [
        as_checkout,
        as_wheel,
        as_sdist,
        as_git_url,
    ],
)
def test_dependencies_and_build_tools_get_the_pinned_versions(host, source):
    wheels = host.root / "wheels"
    for name in ("setuptools", "hatchling", "pathspec"):
        write_wheel(wheels, name, NEWEST, {f"{name}/__init__.py": "raise SystemExit('too new')"})
    next(wheels.glob("pysyncobj-*.whl")).unlink()
    shutil.copytree(WHEELHOUSE / "sdists", wheels, dirs_exist_ok=True)
    host.run("./install.sh", *host.install_flags(), source(host))
    assert installed_version(host, "cronsim") == version("cronsim")
    assert list(host.prefix.glob("current/lib/*/site-packages/pysyncobj/syncobj.py"))


@pytest.mark.parametrize("variable", ["PIP_CONSTRAINT", "PIP_CONFIG_FILE"])
def test_the_users_own_constraints_apply_too(host, variable):
    own, config = host.root / "own.txt", host.root / "pip.conf"
    own.write_text(f"cronsim=={NEWEST}\n")
    config.write_text(f"[global]\nconstraint =\n  /dev/null\n  {own}\n")
    host.environment[variable] = str(own if variable == "PIP_CONSTRAINT" else config)
    install = ["./install.sh", *host.install_flags(), as_wheel(host)]
    assert "which your own constraints must allow" in host.run(*install, code=1)
    assert host.versions() == []
    own.write_text(f"cronsim<{NEWEST}\n")
    host.run(*install)
    assert installed_version(host, "cronsim") == version("cronsim")


def test_what_an_older_installer_made_without_the_pins_is_not_reused(host):
    host.run("./install.sh", *host.install_flags(), wheel_without_pins(host.root))
    assert host.swarmpy("version").strip() == "0.2.0"
    wheel = as_wheel(host)
    host.swarmpy("upgrade", "--no-compile", wheel)
    assert installed_version(host, "cronsim") == NEWEST
    host.swarmpy("upgrade", "--no-compile", wheel)
    assert installed_version(host, "cronsim") == version("cronsim")
    assert "already installed" in host.swarmpy("upgrade", "--no-compile", wheel)
