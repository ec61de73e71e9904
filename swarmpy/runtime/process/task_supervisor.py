"""Runs one task's process, logs its output and records its exit. Uses only the standard library.

    python -I -S task_supervisor.py TASK_DIRECTORY

It outlives the agent that started it, and reads `launch.json`. It atomically writes `started.json`
(pids) when the process is running and `exit.json` when it has exited. Each line of `log` has a
timestamp in milliseconds, o or e (stdout or stderr), and the text. A large `log` is rotated to
`log.1`.

On `RELOAD_SIGNAL` it executes itself again, to load updated libraries. It keeps its pid, its child
and the pipes.
"""

import contextlib
import json
import os
import selectors
import signal
import subprocess
import sys
import time

CAUGHT_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
"""The supervisor survives these signals; only the task should act on them."""
RELOAD_SIGNAL = signal.SIGURG
"""It is ignored by default, and therefore by the supervisors of release 0.5 and earlier."""
RELOAD_STATE = "RELOAD_STATE"
"""The environment variable that carries the state across a reload."""
LOG_BYTES_MAX = 5 << 20
LINE_BYTES_MAX = 16 << 10
"""Longer lines are cut into pieces of this size."""
DRAIN_S = 1.0
"""How long to keep reading after the exit, from children that hold the pipes open."""


def write_atomically(path: str, value: dict[str, object]) -> None:
    with open(path + ".new", "w", encoding="utf-8") as file:  # noqa: PTH123  pathlib loads slowly
        json.dump(value, file)
        file.flush()
        os.fsync(file.fileno())
    os.rename(path + ".new", path)  # noqa: PTH104


class Log:
    """Writes both output streams to one file, keeping the last few megabytes."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._file = open(path, "ab")  # noqa: PTH123, SIM115  stays open
        self._size = self._file.tell()
        self._rest = {"o": b"", "e": b""}

    def feed(self, stream: str, data: bytes) -> None:
        lines = (self._rest[stream] + data).split(b"\n")
        self._rest[stream] = lines.pop()
        while len(self._rest[stream]) > LINE_BYTES_MAX:
            lines.append(self._rest[stream][:LINE_BYTES_MAX])
            self._rest[stream] = self._rest[stream][LINE_BYTES_MAX:]
        if lines:
            self._write(stream, lines)

    def unfinished_lines(self) -> dict[str, str]:
        """Return what each stream has written since its last newline, in hexadecimal."""
        return {stream: rest.hex() for stream, rest in self._rest.items()}

    def flush(self) -> None:
        for stream, rest in self._rest.items():
            if rest:
                self._write(stream, [rest])

    def _write(self, stream: str, lines: list[bytes]) -> None:
        head = b"%d %s " % (time.time_ns() // 1_000_000, stream.encode())
        data = b"".join(head + line + b"\n" for line in lines)
        with contextlib.suppress(OSError):  # a full disk must not stop the task
            self._file.write(data)
            self._file.flush()
            self._size += len(data)
            if self._size > LOG_BYTES_MAX:
                os.rename(self._path, self._path + ".1")  # noqa: PTH104
                self._file.close()
                self._file = open(self._path, "ab")  # noqa: PTH123, SIM115
                self._size = 0


def reset_oom_score() -> None:
    """Give up the daemon's protection from the OOM killer, which a task would inherit."""
    path = "/proc/self/oom_score_adj"
    with contextlib.suppress(OSError), open(path, "r+b", buffering=0) as file:  # noqa: PTH123
        if int(file.read()) < 0:
            os.pwrite(file.fileno(), b"0", 0)


def launch(parameters: dict[str, object]) -> subprocess.Popen[bytes]:
    """Start the process in a session of its own, within its control groups and limits."""

    def enter() -> None:
        for number in CAUGHT_SIGNALS:
            signal.signal(number, signal.SIG_DFL)
        reset_oom_score()
        for procs in parameters["cgroups"]:  # type: ignore[attr-defined]
            with open(procs, "w", encoding="ascii") as file:  # noqa: PTH123
                file.write("0")
        if parameters["address_space_bytes"]:
            import resource  # noqa: PLC0415  only where there are no control groups

            limit = int(parameters["address_space_bytes"])  # type: ignore[call-overload]
            resource.setrlimit(resource.RLIMIT_AS, (limit, limit))

    return subprocess.Popen(  # type: ignore[no-any-return]
        parameters["argv"],  # type: ignore[call-overload]
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        cwd=parameters["working_dir"],
        env=parameters["environment"],
        user=parameters["uid"],
        group=parameters["gid"],
        extra_groups=None if parameters["uid"] is None else [],
        start_new_session=True,
        preexec_fn=enter,  # noqa: PLW1509  one thread runs here
    )


class Supervisor:
    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._pid = 0
        self._pipes: dict[str, int] = {}
        """The descriptors of the task's streams."""
        self._received: set[int] = set()
        # The agent signals only the task. A SIGTERM that arrives here is the host shutting down.
        for number in (*CAUGHT_SIGNALS, RELOAD_SIGNAL):
            signal.signal(number, lambda got, _frame: self._received.add(got))

    def start(self) -> None:
        """Start the task, and supervise it."""
        directory = self._directory
        with open(f"{directory}/launch.json", encoding="utf-8") as file:  # noqa: PTH123
            parameters = json.load(file)
        try:
            process = launch(parameters)
        except (OSError, subprocess.SubprocessError) as error:
            write_atomically(f"{directory}/exit.json", {"code": 127, "refused": str(error)})
            return
        write_atomically(
            f"{directory}/started.json",
            {"pid": process.pid, "supervisor": os.getpid(), "at_ms": time.time_ns() // 1_000_000},
        )
        assert process.stdout is not None
        assert process.stderr is not None
        self._pid = process.pid
        self._pipes = {"o": process.stdout.fileno(), "e": process.stderr.fileno()}
        self._supervise(Log(f"{directory}/log"))

    def resume(self, encoded_state: str) -> None:
        """Continue after a reload."""
        state = json.loads(encoded_state)
        self._pid = state["pid"]
        self._pipes = state["pipes"]
        self._received.update(state["received"])
        signal.pthread_sigmask(signal.SIG_UNBLOCK, CAUGHT_SIGNALS)
        log = Log(f"{self._directory}/log")
        for stream, line in state["lines"].items():
            log.feed(stream, bytes.fromhex(line))
        self._supervise(log)

    def _supervise(self, log: Log) -> None:
        self._relay(log)
        code = os.waitstatus_to_exitcode(os.waitpid(self._pid, 0)[1])
        is_signaled = signal.SIGTERM in self._received
        write_atomically(
            f"{self._directory}/exit.json",
            {"code": code if code >= 0 else 128 - code, "signaled": is_signaled},
        )

    def _relay(self, log: Log) -> None:
        """Log the output until the pipes are closed, or for DRAIN_S after the process's exit."""
        with selectors.DefaultSelector() as selector:
            for stream, pipe in self._pipes.items():
                selector.register(pipe, selectors.EVENT_READ, stream)
            deadline = None
            while selector.get_map():
                for key, _ in selector.select(0.2 if deadline is None else 0.05):
                    data = os.read(key.fd, 1 << 16)
                    if data:
                        log.feed(key.data, data)
                    else:
                        selector.unregister(key.fileobj)
                if not os.waitid(os.P_PID, self._pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
                    if RELOAD_SIGNAL in self._received:
                        self._reload(log)
                elif deadline is None:
                    deadline = time.monotonic() + DRAIN_S
                    with contextlib.suppress(ProcessLookupError):
                        os.killpg(self._pid, signal.SIGKILL)  # its remaining children
                elif time.monotonic() > deadline:
                    break
        log.flush()

    def _reload(self, log: Log) -> None:
        """Return only if this program cannot run again: its failure would end the task."""
        self._received.remove(RELOAD_SIGNAL)
        trial = "import runpy, sys; runpy.run_path(sys.argv[1])['RELOAD_STATE']"
        signal.pthread_sigmask(signal.SIG_BLOCK, CAUGHT_SIGNALS)  # until there are handlers again
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            subprocess.run([sys.executable, "-I", "-S", "-c", trial, __file__], check=True)
            for pipe in self._pipes.values():
                os.set_inheritable(pipe, True)
            state = {
                "pid": self._pid,
                "pipes": self._pipes,
                "received": list(self._received),
                "lines": log.unfinished_lines(),
            }
            os.execve(sys.executable, sys.orig_argv, {RELOAD_STATE: json.dumps(state)})
        signal.pthread_sigmask(signal.SIG_UNBLOCK, CAUGHT_SIGNALS)


def main() -> None:
    directory = sys.argv[1]
    if RELOAD_STATE in os.environ:
        Supervisor(directory).resume(os.environ[RELOAD_STATE])
        return
    if os.fork():
        os._exit(0)  # daemonize, so that the agent has no child to reap
    os.setsid()
    Supervisor(directory).start()


if __name__ == "__main__":
    main()
