"""Reads what a version's manual shows to programs, from its files and without running it.

Each function returns a section of the surface: name -> attributes. See compare.py.
Other tests check that the generated pages of the reference agree with the code.
"""

import ast
import io
import re
import subprocess
import tarfile
from collections.abc import Iterable, Iterator
from typing import Any

from google.protobuf.descriptor_pb2 import DescriptorProto, EnumDescriptorProto, FileDescriptorProto

from tests.release.checkout import ROOT

type Files = dict[str, str]
"""The text of each file, by its path in the repository."""
type Section = dict[str, dict[str, Any]]

PATHS = ("docs", "compose-examples/sdk", "swarmpy", "install.sh", "action.yml")
SUFFIXES = (".md", ".py", ".sh", ".yml")
FOR_CONTRIBUTORS = ("docs/architecture.md", "docs/performance.md", "docs/conf.py")


def files_of_commit(commit: str) -> Files:
    archive = subprocess.check_output(["git", "-C", ROOT, "archive", commit, *PATHS])
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        members = (one for one in tar if one.name.endswith(SUFFIXES))
        return {one.name: tar.extractfile(one).read().decode() for one in members}


def files_of_checkout() -> Files:
    paths = (path for name in PATHS for path in (ROOT / name, *(ROOT / name).rglob("*")))
    return {str(x.relative_to(ROOT)): x.read_text() for x in paths if x.suffix in SUFFIXES}


def _manual(files: Files) -> str:
    pages = (name for name in files if name.startswith(("docs/", "compose-examples/")))
    return "\n".join(files[name] for name in pages if name not in FOR_CONTRIBUTORS)


def _program(files: Files) -> str:
    others = (name for name in files if not name.startswith(("docs/", "compose-examples/")))
    return "\n".join(files[name] for name in others if not name.endswith(".md"))


def _names(names: Iterable[str]) -> Section:
    return {name: {} for name in names}


def _sections(page: str) -> Iterator[tuple[str, str]]:
    """Yield each heading of a page with the text below it."""
    _, *parts = re.split(r"^#+ (.*)\n", page, flags=re.MULTILINE)
    yield from zip(parts[::2], parts[1::2], strict=True)


# --- the SDK


def sdk(files: Files) -> Section:
    """Return the methods, dataclasses and errors of the SDK reference."""
    found: Section = {}
    for heading, text in _sections(files["docs/reference/sdk-api.md"]):
        if method := re.fullmatch(r"`([\w.]+)`", heading):
            code = re.search(r"```python\n(.*?)\n```", text, re.DOTALL)
            found[method[1]] = {"parameters": parameters(code[1])} if code else {}
        elif dataclass := re.search(r"^From `([\w.]+)`: (.*)", text, re.MULTILINE):
            path = f"{dataclass[1]}.{heading.split('`')[1]}"
            fields = re.findall(r"`(\w+)[^`]*`", dataclass[2])
            found |= _names([path, *(f"{path}.{name}" for name in fields)])
        elif heading == "Errors":
            found |= _errors(text, files["swarmpy/errors.py"])
    return found


def parameters(signature: str) -> list[dict[str, str | None]]:
    """Parse `name(a, b=1)`. The kinds are named as in `inspect`."""
    arguments = ast.parse(f"def {signature}: ...").body[0].args
    positional = [*arguments.posonlyargs, *arguments.args]
    defaults = dict(zip(reversed(positional), reversed(arguments.defaults), strict=False))
    defaults |= zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True)
    by_kind = {
        "POSITIONAL_ONLY": arguments.posonlyargs,
        "POSITIONAL_OR_KEYWORD": arguments.args,
        "VAR_POSITIONAL": [arguments.vararg] if arguments.vararg else [],
        "KEYWORD_ONLY": arguments.kwonlyargs,
        "VAR_KEYWORD": [arguments.kwarg] if arguments.kwarg else [],
    }
    found = []
    for kind, group in by_kind.items():
        for one in group:
            default = ast.unparse(defaults[one]) if defaults.get(one) else None
            found.append({"name": one.arg, "kind": kind, "default": default})
    return found


def _errors(text: str, source: str) -> Section:
    classes: dict[str, Any] = {}
    exec(source, classes)  # it imports only the standard library
    return {
        f"swarmpy.errors.{name}": {
            "bases": [base.__name__ for base in classes[name].__mro__],
            "exit_code": classes[name].exit_code,
            "grpc_status": classes[name].grpc_status,
        }
        for name in re.findall(r"^- `(\w+)\(", text, re.MULTILINE)
    }


def imported_names(files: Files) -> set[str]:
    """Return the dotted names that the examples import, and those that the SDK's pages give."""
    pages = files["docs/reference/sdk.md"] + files["docs/reference/sdk-api.md"]
    found = set(re.findall(r"`(swarmpy(?:\.\w+)+)`", pages))
    imports = re.findall(r"from (swarmpy[\w.]*) import (\([^)]*\)|[\w, ]+)", _manual(files))
    for module, names in imports:
        found.update(f"{module}.{name}" for name in re.findall(r"\w+", names))
    return found


# --- the command line


def command_line(files: Files) -> Section:
    """Return the commands, arguments and flags of the CLI reference."""
    found: Section = {}
    for command, text in _sections(files["docs/reference/cli.md"]):
        required = []
        for number, entry in enumerate(_help_entries(text, "Arguments"), 1):
            usage = entry.split("  ")[0]
            found[f"{command} argument {number}"] = {"repeatable": "..." in usage}
            if "required]" in entry:
                required.append(f"argument {number}")
        for entry in _help_entries(text, "Options"):
            words = entry.split("  ")[0].replace(", ", " ").replace(" / ", " ").split()
            flags = [word for word in words if word.startswith("-")]
            value = " ".join(word for word in words if word not in flags)
            is_choice = re.fullmatch(r"[a-z-]+(\|[a-z-]+)+", value.strip("<>[]"))
            choices = is_choice[0].split("|") if is_choice else []
            for flag in flags:
                found[f"{command} {flag}"] = {"takes_value": bool(value), "choices": choices}
            if "required]" in entry:
                required.append(flags[-1])
        found[command] = {"required": required}
    return found


def _help_entries(text: str, title: str) -> list[str]:
    """Return the entries of a list in a command's help, each joined into one line."""
    listed = re.search(rf"^{title}:\n((?:  .*\n)+)", text, re.MULTILINE)
    return re.sub(r"\n   +", "  ", listed[1]).strip().split("\n  ") if listed else []


# --- gRPC


def protobuf(files: Files) -> Section:
    """Return the services, messages and enums of the `.proto` files that the reference links."""
    found: Section = {}
    for file in _proto_files(files):
        found |= _enums(file.package, file.enum_type)
        for name, message in _messages(file.package, file.message_type):
            found[name] = {"file": file.name}
            found |= _enums(name, message.enum_type)
            for field in message.field:
                is_choice = field.HasField("oneof_index") and not field.proto3_optional
                found[f"{name}.{field.name}"] = {
                    "number": field.number,
                    "type": field.type_name or field.type,
                    "repeated": field.label == field.LABEL_REPEATED,
                    "oneof": message.oneof_decl[field.oneof_index].name if is_choice else "",
                }
        for service in file.service:
            for method in service.method:
                found[f"{file.package}.{service.name}.{method.name}"] = {
                    "request": method.input_type,
                    "response": method.output_type,
                    "client_streaming": method.client_streaming,
                    "server_streaming": method.server_streaming,
                }
    return found


def without_reserved(section: Section, files: Files) -> Section:
    """Return an older `protobuf` section without the fields whose numbers these files reserve."""
    reserved = {
        (name, number)
        for file in _proto_files(files)
        for name, message in _messages(file.package, file.message_type)
        for numbers in message.reserved_range
        for number in range(numbers.start, numbers.end)
    }
    return {
        name: attributes
        for name, attributes in section.items()
        if (name.rpartition(".")[0], attributes.get("number")) not in reserved
    }


def _proto_files(files: Files) -> Iterator[FileDescriptorProto]:
    for name, text in files.items():
        if name.startswith("swarmpy/pb/") and name.endswith("_pb2.py"):
            literal = re.search(r"AddSerializedFile\((.*)\)\n", text)[1]
            yield FileDescriptorProto.FromString(ast.literal_eval(literal))


def _messages(
    scope: str, messages: Iterable[DescriptorProto]
) -> Iterator[tuple[str, DescriptorProto]]:
    for message in messages:
        yield f"{scope}.{message.name}", message
        yield from _messages(f"{scope}.{message.name}", message.nested_type)


def _enums(scope: str, enums: Iterable[EnumDescriptorProto]) -> Section:
    return {
        f"{scope}.{enum.name}.{value.name}": {"number": value.number}
        for enum in enums
        for value in enum.value
    }


# --- other names


def codes(files: Files) -> Section:
    return _names(re.findall(r"^\| `(\w+)` \|", files["docs/reference/codes.md"], re.MULTILINE))


def compose_keys(files: Files) -> Section:
    found = re.findall(r"^- `([^`]+)` \(", files["docs/reference/x-swarmpy.md"], re.MULTILINE)
    return _names(found)


def routes(files: Files) -> Section:
    """Return the paths that the pages of the two REST APIs name."""
    pages = files["docs/reference/docker-api.md"] + files["docs/reference/kubernetes-api.md"]
    return _names(re.findall(r"`(?:[A-Z]+ )?(/[^`\s]+)`", pages))


def metrics(files: Files) -> Section:
    """Return the manual's metrics whose names the program has, apart from prefix and suffix.

    Those whose names it builds from more parts are compared only between running daemons.
    """
    strings = set(re.findall(r'"(?:swarmpy_)?([a-z_]+?)(?:_total)?"', _program(files)))
    found = re.findall(r"\b(swarmpy_([a-z_]+?)(?:_total)?)\b", _manual(files))
    return _names(name for name, stem in found if stem in strings)


def words(files: Files) -> Section:
    """Return the program's environment variables, labels, annotations and reasons."""
    patterns = (
        r"(SWARMPY_[A-Z_]*[A-Z])",
        r"(swarmpy\.io/[\w.-]*\w)",
        r'"([A-Z][a-z]+[A-Z]\w+)"',
    )
    program = _program(files)
    return _names(name for pattern in patterns for name in re.findall(pattern, program))


def shown(section: Section, files: Files) -> Section:
    """Return the `words` that occur in the manual."""
    in_manual = set(re.findall(r"swarmpy\.io/[\w.-]*\w|\w+", _manual(files)))
    return _names(name for name in section if name in in_manual)


def entry_points(files: Files) -> Section:
    """Return the modules that installed units and running nodes start with `python -m`."""
    programs = (
        name.removesuffix(".py").removesuffix("/__main__").replace("/", ".")
        for name, text in files.items()
        if name.startswith("swarmpy/")
        and (name.endswith("/__main__.py") or '\nif __name__ == "__main__":' in text)
    )
    # Nodes start the first three by their paths, and the simulator is only for contributors.
    others = ("task_supervisor", "holder_main", "watchdog_main", "testing.sim")
    return _names(name for name in programs if not name.endswith(others))
