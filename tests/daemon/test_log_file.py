"""Rotation bounds the daemon's log, and a reader sees each line once."""

import subprocess
import sys

import pytest

from swarmpy.daemon.log_file import OLD_FILES, LogReader, rotate, rotated_files


@pytest.fixture
def log(tmp_path):
    path = tmp_path / "daemon.log"
    path.touch(0o600)
    return path


def append(log, numbers):
    lines = [b"line %04d\n" % number for number in numbers]
    with log.open("ab") as file:
        file.writelines(lines)
    return lines


def test_a_small_log_is_not_rotated(log):
    append(log, range(9))
    rotate(log, 100)
    assert list(log.parent.iterdir()) == [log]


def test_only_the_newest_files_are_kept(log):
    for start in range(0, 100, 10):
        append(log, range(start, start + 10))
        rotate(log, 100)
    assert sorted(log.parent.iterdir()) == [log, *rotated_files(log)]
    assert rotated_files(log)[0].stat().st_mode & 0o777 == 0o600
    numbers = [int(line.split()[1]) for line in LogReader(log).all_lines()]
    assert numbers == list(range(100 - 10 * OLD_FILES, 100))


def test_of_an_oversized_log_the_last_whole_lines_are_kept(log):
    lines = append(log, range(1000))
    rotate(log, 105)
    assert list(LogReader(log).all_lines()) == lines[-10:]


def test_a_child_process_keeps_writing_to_the_current_file(log):
    program = "import sys\nfor line in sys.stdin: print(line, end='', file=sys.stderr); print()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    with (
        log.open("ab") as file,
        subprocess.Popen([sys.executable, "-uc", program], stderr=file, **pipes) as child,
    ):
        for line in (b"before the rotation\n", b"after\n"):
            child.stdin.write(line)
            child.stdout.readline()
            rotate(log, 10)
    assert rotated_files(log)[0].read_bytes() == b"before the rotation\n"
    assert log.read_bytes() == b"after\n"


@pytest.mark.parametrize("rotations", [1, 3])
@pytest.mark.parametrize("after", [0, 2, 9])
def test_a_follower_sees_each_line_once_across_rotations(log, rotations, after):
    reader = LogReader(log)
    assert append(log, range(5)) == list(reader.all_lines())
    expected = []
    for start in range(100, 100 + 10 * rotations, 10):
        expected += append(log, range(start, start + 10))
        rotate(log, 100)
    expected += append(log, range(500, 500 + after))
    assert list(reader.new_lines()) == expected
    assert list(reader.new_lines()) == []


def test_a_follower_waits_for_the_end_of_a_line(log):
    reader = LogReader(log)
    log.write_bytes(b"one\ntw")
    assert list(reader.all_lines()) == [b"one\n"]
    log.write_bytes(b"one\ntwo\n")
    assert list(reader.new_lines()) == [b"two\n"]
