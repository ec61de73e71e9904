"""Build hook that adds the compiled ingress workers to a wheel. It is disabled by default."""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class CustomBuildHook(BuildHookInterface):  # type: ignore[misc, type-arg]
    """Compiles in a temporary folder."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._folder = Path(tempfile.mkdtemp())
        if version != "editable":
            script = Path(self.root) / "scripts" / "compile"
            subprocess.run([sys.executable, str(script), str(self._folder)], check=True)
            made = {str(path): str(path.relative_to(self._folder)) for path in self._made()}
            build_data.update(pure_python=False, infer_tag=True, force_include=made)

    def _made(self) -> list[Path]:
        return sorted(self._folder.rglob("*.so"))

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        shutil.rmtree(self._folder)
