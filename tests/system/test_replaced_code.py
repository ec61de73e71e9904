"""Only code from a replaced file makes a process outdated."""

import mmap
import os
import shutil
import subprocess
from pathlib import Path

from swarmpy.system.linux import memory_file
from swarmpy.system.replaced_code import replaced_files, replaced_files_in_tree


def test_the_replaced_program_of_a_child_is_found(tmp_path):
    program = tmp_path / "a shell"
    shutil.copy("/bin/sh", program)
    argv = [program, "-c", "echo; read line"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        child.stdout.readline()
        assert replaced_files(child.pid) == set()
        shutil.copy("/bin/sh", tmp_path / "new").replace(program)
        assert replaced_files(child.pid) == {str(program)}
        assert str(program) in replaced_files_in_tree(os.getpid())
    assert replaced_files_in_tree(child.pid) == set()


def test_deleted_data_and_generated_code_do_not_count(tmp_path):
    before, code = replaced_files(os.getpid()), mmap.PROT_READ | mmap.PROT_EXEC
    (tmp_path / "data").write_bytes(b"data")
    with (
        (tmp_path / "data").open() as data,
        mmap.mmap(data.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ),
        mmap.mmap(data.fileno(), 0, mmap.MAP_SHARED, code),
        memory_file(b"code") as path,
        Path(path).open() as memory,
        mmap.mmap(memory.fileno(), 0, mmap.MAP_PRIVATE, code),
    ):
        (tmp_path / "data").unlink()
        assert replaced_files(os.getpid()) == before
