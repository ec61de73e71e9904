"""Compiles the ingress workers' modules with mypyc.

`python -m swarmpy.daemon.install.compile_ingress` compiles the installed package, and needs the
packages that it lists with `--requirements`. This module imports only the standard library, because
it also runs while a wheel is built.
"""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

PACKAGE = Path(__file__).parents[2]
REQUIREMENTS = ("mypy==2.5.0", "setuptools>=80", "types-protobuf", "grpc-stubs")
COMPILED = (
    "swarmpy/core/routes",
    "swarmpy/core/routes/reports",
    "swarmpy/ingress/http1",
    "swarmpy/ingress/http2",
    "swarmpy/ingress/worker",
)
LEFT_OUT = {"__init__.py", "__main__.py"}
BUILD = """
import sys
from mypyc.build import mypycify
from setuptools import setup
options = ["--ignore-missing-imports", "--follow-imports=silent"]
modules = mypycify([*sys.argv[2:], *options], opt_level=sys.argv[1], debug_level="0")
command = ["-q", "build_ext", "--inplace"]
setup(name="swarmpy", packages=[], ext_modules=modules, script_args=command)
"""


def compile_copy(folder: Path, opt_level: str = "3") -> list[Path]:
    """Copy the package into `folder`, compile it there, and return the extension modules."""
    ignored = shutil.ignore_patterns("__pycache__", "*.so", "*.md")
    shutil.copytree(PACKAGE, folder / "swarmpy", ignore=ignored)
    sources = map(str, _sources(folder))
    subprocess.run([sys.executable, "-c", BUILD, opt_level, *sources], cwd=folder, check=True)
    shutil.rmtree(folder / "build", ignore_errors=True)
    return sorted(folder.rglob("*.so"))


def compile_installed() -> None:
    """Add the extension modules to the installed package, unless it has them or they fail."""
    root = PACKAGE.parent
    if any(PACKAGE.rglob("*.so")):
        return
    added = []
    try:
        with tempfile.TemporaryDirectory() as folder:
            for module in compile_copy(Path(folder)):
                added.append(root / module.relative_to(folder))
                shutil.copy(module, added[-1])
        names = ", ".join(".".join(source.with_suffix("").parts) for source in _sources(root))
        # -I hides the compiler's packages, which are not there at run time.
        subprocess.run([sys.executable, "-I", "-c", f"import {names}"], check=True)
    except BaseException:
        for path in added:
            path.unlink(missing_ok=True)
        raise


def _sources(root: Path) -> list[Path]:
    return [
        path.relative_to(root)
        for part in COMPILED
        for path in sorted((root / part).glob("*.py"))
        if path.name not in LEFT_OUT
    ]


if __name__ == "__main__":
    if sys.argv[1:] == ["--requirements"]:
        sys.stdout.write("".join(f"{requirement}\n" for requirement in REQUIREMENTS))
    else:
        compile_installed()
