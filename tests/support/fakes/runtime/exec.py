"""The commands that the fake runtime can execute: echo, cat and sh -c "exit N"."""

from collections.abc import AsyncGenerator, AsyncIterator, Sequence

from swarmpy.errors import TaskRefused
from swarmpy.pb.dispatcher_pb2 import ExecInput, ExecOutput


async def run_fake(
    argv: Sequence[str], stdin: AsyncIterator[ExecInput] | None
) -> AsyncGenerator[ExecOutput]:
    """Yield the command's output, then its exit code. Raises TaskRefused if unsupported."""
    match list(argv):
        case ["echo", *arguments]:
            yield ExecOutput(stdout=" ".join(arguments).encode() + b"\n")
            yield ExecOutput(exited=True, exit_code=0)
        case ["cat"]:
            if stdin is not None:
                async for chunk in stdin:
                    if chunk.stdin:
                        yield ExecOutput(stdout=chunk.stdin)
                    if chunk.end:
                        break
            yield ExecOutput(exited=True, exit_code=0)
        case ["sh", "-c", line] if line.startswith("exit "):
            yield ExecOutput(exited=True, exit_code=int(line.removeprefix("exit ")))
        case program:
            raise TaskRefused(f"no program {' '.join(program)!r} in the fake runtime")
