"""Each kind of source is installed by its own installer, and with the versions that it pins."""

import shutil
import tarfile
from importlib.metadata import version

import pytest

from swarmpy import __version__
from swarmpy.cli.machine.package import WHEEL_NAME, build_wheel
from tests.e2e.paths import REPO_ROOT
from tests.e2e.upgrade.installer import (
    SITE_PACKAGES,
    WHEELHOUSE,
    InstalledHost,
    copy_checkout,
    edit,
    write_wheel,
)

pytestmark = pytest.mark.timeout(600)

NEWEST = "999"
NEWER_INSTALLER = 'echo "the newer installer got: $*" >&2; exit 7'


def installed_version(host, name):
    [found] = host.prefix.glob(f"current/lib/*/site-packages/{name}-*.dist-info")
    return found.stem.removeprefix(f"{name}-")


@pytest.fixture
def host(swarm):
    host = InstalledHost(swarm)
    (host.root / "tmp dir").mkdir()
    host.environment |= {"PIP_COMPILE": "no", "TMPDIR": str(host.root / "tmp dir")}
    write_wheel(host.root / "wheels", "cronsim", NEWEST, {"cronsim.pth": SITE_PACKAGES})
    return host


def as_checkout(_host, checkout):
    return checkout


def as_wheel(host, checkout):
    (host.root / WHEEL_NAME).write_bytes(build_wheel(checkout / "swarmpy"))
    return host.root / WHEEL_NAME


def as_sdist(host, checkout):
    stem = f"swarmpy-{__version__}"
    with tarfile.open(host.root / f"{stem}.tar.gz", "w:gz", compresslevel=1) as sdist:
        sdist.add(checkout, stem)
    return sdist.name


def as_git_url(host, checkout):
    git = ["git", "-C", checkout, "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for arguments in (["init"], ["add", "."], ["commit", "-m", "All"]):
        host.run(*git, *arguments)
    return f"file://{checkout}"


SOURCES = [as_checkout, as_wheel, as_sdist, as_git_url]


@pytest.mark.parametrize("source", SOURCES)
def test_each_kind_of_source_gets_the_pinned_versions_and_deploys_a_stack(swarm, host, source):
    wheels = host.root / "wheels"
    for name in ("setuptools", "hatchling", "pathspec"):
        write_wheel(wheels, name, NEWEST, {f"{name}/__init__.py": "raise SystemExit('too new')"})
    next(wheels.glob("pysyncobj-*.whl")).unlink()
    shutil.copytree(WHEELHOUSE / "sdists", wheels, dirs_exist_ok=True)
    checkout = copy_checkout(host.root / "checkout")
    host.run("./install.sh", *host.install_flags(), source(host, checkout))
    assert installed_version(host, "cronsim") == version("cronsim")
    assert list(host.prefix.glob("current/lib/*/site-packages/pysyncobj/syncobj.py"))
    host.swarmpy("init", *swarm.flags(1))
    swarm.deploy(1, "canary")
    assert len(swarm.task_pids(1)) == 1


@pytest.mark.parametrize("variable", ["PIP_CONSTRAINT", "PIP_CONFIG_FILE"])
def test_the_users_own_constraints_apply_too(host, variable):
    own, config = host.root / "own.txt", host.root / "pip.conf"
    own.write_text(f"cronsim=={NEWEST}\n")
    config.write_text(f"[global]\nconstraint =\n  /dev/null\n  {own}\n")
    host.environment[variable] = str(own if variable == "PIP_CONSTRAINT" else config)
    install = ["./install.sh", *host.install_flags(), as_wheel(host, REPO_ROOT)]
    assert "which your own constraints must allow" in host.run(*install, code=1)
    assert host.versions() == []
    own.write_text(f"cronsim<{NEWEST}\n")
    host.run(*install)
    assert installed_version(host, "cronsim") == version("cronsim")


@pytest.mark.parametrize("source", SOURCES)
def test_an_upgrade_runs_the_installer_of_a_source_that_needs_a_newer_python(host, source):
    host.run("./install.sh", *host.install_flags(), as_wheel(host, REPO_ROOT))
    checkout = copy_checkout(host.root / "checkout")
    (checkout / "swarmpy/daemon/install/install.sh").write_text(NEWER_INSTALLER)
    edit(checkout / "pyproject.toml", 'requires-python = ">=3.15"', 'requires-python = ">=3.50"')
    newer = source(host, checkout)
    output = host.swarmpy("upgrade", "--no-compile", newer, code=7)
    assert f"installer got: --no-activate --prefix {host.prefix} --no-compile {newer}\n" in output
    assert host.versions() == [__version__]
