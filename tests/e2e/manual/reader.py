"""Follows a page as its reader does: on a terminal of the client's machine."""

import contextlib
import os
import pty
import re
import subprocess
import termios
import time
from dataclasses import dataclass
from pathlib import Path

from tests.e2e.manual import pages
from tests.e2e.paths import REPO_ROOT
from tests.e2e.remote.ssh_hosts import Laptop, write

HOME = "/mnt/root"
COMMAND_S, REPEAT_S = 1200, 150
ROWS, COLUMNS = 50, 160


@dataclass
class Reader:
    laptop: Laptop
    notifications: Path
    directory: str = str(REPO_ROOT)

    @property
    def home(self) -> Path:
        """The laptop's home directory, as this machine sees it."""
        return self.laptop.ssh_dir.parent

    def follow(self, page: str) -> str:
        """Run a page's examples. Return it with the real output wherever that differs."""
        return pages.BLOCK.sub(
            lambda block: f"```{block[1]}\n{self._block(*block.groups())}```", page
        )

    def run(self, command: str) -> tuple[int, str]:
        """Return the exit code, and what the terminal shows afterwards."""
        script = f"cd {self.directory}; trap 'pwd >~/.directory' EXIT; {command}"
        argv = self.laptop.command("timeout", str(COMMAND_S), "setsid", "-cw", "bash", "-c", script)
        primary, tty = pty.openpty()
        termios.tcsetwinsize(primary, (ROWS, COLUMNS))
        process = subprocess.Popen(
            argv, env=self.laptop.environment, stdin=tty, stdout=tty, stderr=tty
        )
        os.close(tty)
        written = b""
        with contextlib.suppress(OSError):  # EIO is the end of a terminal's output
            while chunk := os.read(primary, 65536):
                written += chunk
                assert b"without input" not in written, f"{command} asks:\n{written.decode()}"
        code, output = process.wait(), pages.screen(written.decode())
        os.close(primary)
        print(f"$ {command}\n{output}", end="", flush=True)
        self.directory = (self.home / ".directory").read_text().strip()
        if key := re.search(pages.RECOVERY_KEY, output):
            (self.home / "recovery-key.txt").write_text(key[0])
        return code, output

    def _block(self, kind: str, text: str) -> str:
        if kind == "console":
            return pages.COMMAND.sub(
                lambda one: f"$ {one[1]}\n{self._command(*one.groups())}", text
            )
        if kind == "text notification":
            return self._notification(text)
        if kind == "text dns":
            self._set_records(text)
        if kind in {"diff", "yaml"}:
            name, _, content = text.removeprefix("# ").partition("\n")
            path = self.home / Path(self.directory).relative_to(HOME) / name
            if kind == "yaml":
                return f"# {name}\n{path.read_text()}"
            path.write_text(pages.patched(path.read_text(), content))
        return text

    def _command(self, command: str, shown: str) -> str:
        expected = int(command.partition("# exits with ")[2] or 0)
        deadline_s = time.monotonic() + (REPEAT_S if "# after " in command else 0)
        while True:
            code, output = self.run(command)
            if (code == expected and pages.matches(shown, output)) or time.monotonic() > deadline_s:
                assert code == expected, f"{command} exited with {code}:\n{output}"
                return pages.rewritten(shown, output)
            time.sleep(10)

    def _set_records(self, text: str) -> None:
        """A record's comment names the host whose address it has."""
        records = re.findall(r"^(\S+)\. .* ; (\w+)$", text, re.MULTILINE)
        names = {name for name, _ in records}
        known = self.laptop.host.exec("cat", "/etc/hosts").splitlines()
        addresses = {line.split()[1]: line.split()[0] for line in known}
        lines = [line for line in known if names.isdisjoint(line.split())]
        lines += (f"{addresses[host]} {name}" for name, host in records)
        write(self.laptop.host, "/etc/hosts", "\n".join(lines) + "\n")

    def _notification(self, shown: str) -> str:
        deadline_s = time.monotonic() + REPEAT_S
        while True:
            received = self.notifications.read_text().split("\f")[1:]
            if any(pages.matches(shown, message) for message in received):
                return shown
            if time.monotonic() > deadline_s:
                return pages.rewritten(shown, received[-1])
            time.sleep(1)
