"""A checkout has the committed line endings, whatever the user's git configuration is."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[2]
FILES = (
    ".gitattributes",
    "swarmpy/daemon/install/install.sh",
    "scripts/with-constraints",
    "tests/manifest/cases/compose/windows-line-ends.yaml",
)


def test_core_autocrlf_changes_no_file(tmp_path: Path) -> None:
    for name in FILES:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes((ROOT / name).read_bytes())
    for command in ("init", "add --force .", "checkout-index --all --prefix=out/"):
        git = ["git", "-c", "core.autocrlf=true", *command.split()]
        subprocess.run(git, cwd=tmp_path, capture_output=True, check=True)
    out = tmp_path / "out"
    assert [name for name in FILES if (out / name).read_bytes() != (ROOT / name).read_bytes()] == []
