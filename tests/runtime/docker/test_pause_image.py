import io
import platform
import signal
import subprocess
import tarfile
from pathlib import Path

import pytest

from swarmpy.runtime.docker.pod.pause_image import image_tar, pause_program


@pytest.mark.skipif(
    platform.machine() not in {"x86_64", "aarch64"}, reason="no pause program for this architecture"
)
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_it_sleeps_until_it_is_signaled(number: signal.Signals, tmp_path: Path) -> None:
    path = tmp_path / "pause"
    path.write_bytes(pause_program(platform.machine()))
    path.chmod(0o755)
    with subprocess.Popen([path]) as process:
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(0.2)
        process.send_signal(number)
        assert process.wait(5) == 0, "without a handler, this would be -15"


@pytest.mark.parametrize(("machine", "number"), [("x86_64", 62), ("aarch64", 183)])
def test_the_elf_header_names_the_architecture(machine: str, number: int) -> None:
    program = pause_program(machine)
    assert program[:7] == b"\x7fELF\x02\x01\x01"
    assert int.from_bytes(program[18:20], "little") == number
    assert len(program) < 400
    size = int.from_bytes(program[96:104], "little")
    assert size == len(program)


def test_the_image_has_the_program_and_world_writable_mount_points() -> None:
    with tarfile.open(fileobj=io.BytesIO(image_tar("x86_64"))) as tar:
        program, *volumes = tar.getmembers()
    assert (program.name, program.mode) == ("pause", 0o755)
    assert {(one.isdir(), one.mode) for one in volumes} == {(True, 0o1777)}
    assert image_tar("x86_64") == image_tar("x86_64")
