"""Opens a shell on the client of three fresh hosts. Run it in scripts/sandbox."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.e2e.manual.machines import machines
from tests.tiers.stage import installed_tools

if "SWARMPY_HOSTS_ROOT" not in os.environ:
    sys.exit("usage: scripts/sandbox .venv/bin/python -m tests.e2e.manual")
os.environ.update(installed_tools())
with tempfile.TemporaryDirectory() as directory, machines(Path(directory), 3) as reader:
    print(f"host1 to host3 are ready. Alerts arrive in {reader.notifications}", flush=True)
    shell = reader.laptop.command("env", "-C", reader.directory, "bash")
    subprocess.run(shell, env=reader.laptop.environment, check=False)
