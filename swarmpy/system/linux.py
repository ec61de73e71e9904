"""Linux system calls that Python does not expose, or not in every build.

Portable builds such as conda's are linked against an old C library and lack `os.memfd_create` and
`os.pidfd_open`. All functions here raise OSError on failure.
"""

import ctypes
import errno
import functools
import importlib
import os
import socket
import struct
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

_LIBC: Final = ctypes.CDLL(None, use_errno=True)
_MFD_CLOEXEC: Final = 1
_MS_BIND, _MNT_DETACH, _UMOUNT_NOFOLLOW = 4096, 2, 8
_MS_RDONLY, _MS_REMOUNT, _MS_PRIVATE = 1, 32, 1 << 18
_MS_NODEV, _MS_NOATIME = 4, 1024
BTRFS_MAGIC: Final = 0x9123683E
_AT_FDCWD, _OPEN_TREE_CLONE, _MOVE_MOUNT_F_EMPTY_PATH = -100, 1, 4
_STATX_BTIME, _STATX_BYTES = 0x800, 256
_SYSCALL_NUMBERS: Final = {
    "add_key": (248, 217),
    "bpf": (321, 280),
    "io_destroy": (207, 1),
    "io_getevents": (208, 4),
    "io_setup": (206, 0),
    "io_submit": (209, 2),
    "keyctl": (250, 219),
    "renameat2": (316, 276),
    "statx": (332, 291),
}
"""System call numbers on x86_64 and in asm-generic/unistd.h."""
_COLUMNS: Final = {"x86_64": 0, "aarch64": 1, "riscv64": 1}
_COLUMN: Final = _COLUMNS.get(os.uname().machine) if sys.maxsize > 1 << 32 else None
_OPEN_TREE, _MOVE_MOUNT, _PIDFD_OPEN, _PIDFD_SEND_SIGNAL, _PIDFD_GETFD = 428, 429, 434, 424, 438
"""Recent system calls such as these have the same number on all common architectures."""

_SCOPE: Final = (
    "systemd-run",
    "--scope",
    "--quiet",
    "--collect",
    "--no-ask-password",
    "--description=SwarmPy watchdog",
    # Otherwise a shutdown stops the scope while the daemon still needs it, and refuses new ones.
    "--property=DefaultDependencies=no",
)

is_systemd_service = False
"""Whether this process is the daemon of a systemd unit. `SupervisorLink` sets it."""

NOBODY: Final = 65534
"""User and group id of processes that have dropped their privileges."""
_PR_SET_PDEATHSIG, _PR_SET_DUMPABLE, _PR_CAPBSET_DROP, _PR_SET_NO_NEW_PRIVS = 1, 4, 24, 38
_CAPABILITY_VERSION_3: Final = 0x20080522
_CAPABILITY_BITS: Final = 64
_LAZY_MODULES: Final = (
    "ast",
    "concurrent.futures.thread",
    "encodings.idna",
    "linecache",
    "tokenize",
    "traceback",
    "unicodedata",
    "warnings",
)
"""What the standard library imports on first use, for name lookups, warnings and tracebacks."""


def libc(function: str, *arguments: object) -> int:
    """Call a C library function that signals failure with -1 and errno."""
    result: int = getattr(_LIBC, function)(*arguments)
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result


def syscall(name: str, *arguments: object) -> int:
    """Make a system call that has no wrapper in the C library.

    Integers are passed as C `int`. Pass wider values as `ctypes.c_ulong`.
    """
    if _COLUMN is None:
        raise OSError(errno.ENOSYS, f"{name} is not supported on this architecture")
    return libc("syscall", _SYSCALL_NUMBERS[name][_COLUMN], *arguments)


def pidfd_open(pid: int) -> int:
    """Return a file descriptor that becomes readable when the process exits."""
    return libc("syscall", _PIDFD_OPEN, pid, 0)


def pidfd_getfd(pidfd: int, number: int) -> int:
    """Return a duplicate of another process's descriptor. It needs Linux 5.6."""
    return libc("syscall", _PIDFD_GETFD, pidfd, number, 0)


def pidfd_send_signal(pidfd: int, signum: int) -> None:
    """Signal a process without the risk that its pid has been reused."""
    libc("syscall", _PIDFD_SEND_SIGNAL, pidfd, signum, None, 0)


def birth_time_ns(path: os.PathLike[str]) -> int:
    """Return when a file was created, or 0 if the kernel or the file system does not record it."""
    result = ctypes.create_string_buffer(_STATX_BYTES)
    try:
        syscall("statx", _AT_FDCWD, os.fsencode(path), 0, _STATX_BTIME, result)
    except OSError as error:
        if error.errno != errno.ENOSYS:
            raise
        os.stat(path)  # noqa: PTH116
    mask, seconds, nanoseconds = struct.unpack_from("=I76xqI", result)
    return int(seconds * 10**9 + nanoseconds) if mask & _STATX_BTIME else 0


@contextmanager
def memory_file(data: bytes) -> Iterator[str]:
    """Yield the path of an in-memory file, for libraries that can read only from files."""
    with open(libc("memfd_create", b"swarmpy", _MFD_CLOEXEC), "wb") as file:
        file.write(data)
        file.flush()
        yield f"/proc/self/fd/{file.fileno()}"


def claim(name: str) -> socket.socket:
    """Acquire a named lock in this network namespace. It is held until the socket is closed."""
    sock = socket.socket(socket.AF_UNIX)
    try:
        sock.bind(f"\0swarmpy-{name}")
    except OSError:
        sock.close()
        raise
    return sock


def drop_privileges() -> None:
    """Become the user nobody, without capabilities and with no_new_privs set.

    Call it while the process has one thread, and after everything has been imported: Python may
    be installed where only root can read. A process that cannot change its user (it is not root,
    or its user namespace maps no other user) keeps that user and loses the rest.
    """
    for module in _LAZY_MODULES:
        importlib.import_module(module)
    for capability in range(_CAPABILITY_BITS):
        with suppress(OSError):  # unknown to this kernel, or we lack CAP_SETPCAP
            _prctl(_PR_CAPBSET_DROP, capability)
    if os.geteuid() == 0:
        try:
            os.setgroups([])
            os.setresgid(NOBODY, NOBODY, NOBODY)
            os.setresuid(NOBODY, NOBODY, NOBODY)
        except OSError as error:
            sys.stderr.write(f"user_not_changed: cannot switch to uid {NOBODY}: {error}\n")
    # Clears the effective, permitted and inheritable sets, and thereby the ambient set.
    libc("capset", (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION_3, 0), (ctypes.c_uint32 * 6)())
    _prctl(_PR_SET_NO_NEW_PRIVS, 1)
    _prctl(_PR_SET_DUMPABLE, 0)  # other processes of this user must not read keys from our memory


def set_parent_death_signal(signum: int) -> None:
    """Receive this signal when the parent process exits; 0 cancels that. Set per thread."""
    _prctl(_PR_SET_PDEATHSIG, signum)


def _prctl(option: int, value: int) -> None:
    libc("prctl", option, *(ctypes.c_ulong(argument) for argument in (value, 0, 0, 0)))


def file_system_type(file: os.PathLike[str] | int) -> int:
    """Return the magic number of the file system that has a path or an open file."""
    result = (ctypes.c_long * 32)()
    if isinstance(file, int):
        libc("fstatfs", file, result)
    else:
        libc("statfs", os.fsencode(file), result)
    return int(result[0] & 0xFFFFFFFF)


def mount(device: os.PathLike[str], target: os.PathLike[str], kind: str, options: str) -> None:
    """Mount the file system on a block device."""
    paths = os.fsencode(device), os.fsencode(target)
    libc("mount", *paths, kind.encode(), ctypes.c_ulong(0), options.encode())


def restrict_mount(target: os.PathLike[str]) -> None:
    """Set `nodev` and `noatime` on a mount."""
    flags = ctypes.c_ulong(_MS_REMOUNT | _MS_BIND | _MS_NODEV | _MS_NOATIME)
    libc("mount", None, os.fsencode(target), None, flags, None)


def bind_mount(source: os.PathLike[str], target: os.PathLike[str]) -> None:
    """Mount a file or directory, without the mounts below it, on another path."""
    flags = ctypes.c_ulong(_MS_BIND)
    if _LIBC.mount(os.fsencode(source), os.fsencode(target), None, flags, None):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def unmount(target: os.PathLike[str]) -> None:
    """Detach the topmost mount of a path, even if it is in use."""
    if _LIBC.umount2(os.fsencode(target), _MNT_DETACH | _UMOUNT_NOFOLLOW):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


@contextmanager
def detached_mount(source: os.PathLike[str]) -> Iterator[int]:
    """Yield a bind mount of a path that can be attached in any namespace. Needs Linux 5.2."""
    flags = _OPEN_TREE_CLONE | os.O_CLOEXEC
    descriptor = libc("syscall", _OPEN_TREE, _AT_FDCWD, os.fsencode(source), flags)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def attach_mount(mount: int, target: os.PathLike[str], *, read_only: bool) -> None:
    """Attach the result of `detached_mount` to a path in this thread's mount namespace."""
    path = os.fsencode(target)
    libc("syscall", _MOVE_MOUNT, mount, b"", _AT_FDCWD, path, _MOVE_MOUNT_F_EMPTY_PATH)
    libc("mount", None, path, None, ctypes.c_ulong(_MS_PRIVATE), None)
    if read_only:
        libc("mount", None, path, None, ctypes.c_ulong(_MS_REMOUNT | _MS_BIND | _MS_RDONLY), None)


def outside_unit(argv: list[str]) -> list[str]:
    """Return a command that runs `argv` in a systemd scope of its own, if this is a service.

    The process is then not affected by `systemctl freeze` or `systemctl kill`. This blocks.
    """
    if is_systemd_service and _has_scopes():
        return [*_SCOPE, *argv]
    return argv


@functools.cache
def _has_scopes() -> bool:
    import subprocess  # noqa: PLC0415  most importers of this module start no process

    try:
        return not subprocess.run(
            [*_SCOPE, "true"], capture_output=True, timeout=10, check=False
        ).returncode
    except OSError, subprocess.TimeoutExpired:
        return False
