"""Prints the public surface of the `swarmpy` package on the import path as JSON.

It runs against both the release and today's code, so it uses only what the release promised:
public modules, the `swarmpy.cli.main:main` entry point and protobuf descriptors.
The result maps section -> name -> attributes.
"""

import ast
import enum
import importlib
import inspect
import json
import pkgutil
import re
import sys
from pathlib import Path

import typer.main

import swarmpy

PUBLIC_PACKAGES = ("swarmpy.client",)
PUBLIC_MODULES = ("swarmpy", "swarmpy.errors", "swarmpy.manifest.load")
PUBLIC_DUNDERS = {
    "__init__", "__call__", "__enter__", "__exit__", "__aenter__", "__aexit__", "__iter__",
    "__aiter__", "__len__", "__contains__", "__getitem__",
}  # fmt: skip
PACKAGE = Path(swarmpy.__file__).parent


def modules_of(package):
    path = importlib.import_module(package).__path__
    names = (module.name for module in pkgutil.walk_packages(path, f"{package}."))
    return [package, *(name for name in names if "._" not in name)]


def python_api(wanted):
    """Describe the names that public modules define, and `wanted` ones wherever they come from.

    The second part lets a definition move, as long as its old path still imports it.
    """
    found = {}
    names = [*PUBLIC_MODULES, *(name for one in PUBLIC_PACKAGES for name in modules_of(one))]
    for module_name in names:
        module = importlib.import_module(module_name)
        found[module_name] = {}
        defined = {*getattr(module, "__all__", ()), *defined_in(module)}
        for name in {*defined, *vars(module)}:
            path = f"{module_name}:{name}"
            if (name in defined and not name.startswith("_")) or path in wanted:
                found.update(describe(path, getattr(module, name)))
    return found


def defined_in(module):
    for node in ast.parse(Path(module.__file__).read_text()).body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            yield node.name
        elif isinstance(node, ast.Assign):
            yield from (target.id for target in node.targets if isinstance(target, ast.Name))
        elif isinstance(node, ast.AnnAssign) and node.value is not None:
            yield node.target.id


def describe(path, value):
    if inspect.isroutine(value):
        yield path, function(value)
    elif not inspect.isclass(value):
        yield path, {}
    else:
        yield path, class_attributes(value)
        ours = [base for base in value.__mro__ if base.__module__.startswith("swarmpy")]
        members = {name for base in ours for name in (*vars(base), *inspect.get_annotations(base))}
        for name in members:
            if not name.startswith("_") or name in PUBLIC_DUNDERS:
                member = getattr(value, name, None)
                is_method = inspect.isroutine(member) and callable(member)  # not a cached_property
                yield f"{path}.{name}", function(member) if is_method else {}


def class_attributes(value):
    if not issubclass(value, Exception):
        return {}
    return {
        "bases": [*(base.__name__ for base in value.__mro__), *aliases_of_bases(value)],
        "exit_code": getattr(value, "exit_code", None),
        "grpc_status": getattr(value, "grpc_status", None),
    }


def aliases_of_bases(error_class):
    """Return the other names in swarmpy.errors by which `except` catches an error."""
    named = vars(importlib.import_module("swarmpy.errors")).items()
    return [name for name, one in named if one in error_class.__mro__ and name != one.__name__]


def function(value):
    try:
        parameters = inspect.signature(value).parameters.values()
    except ValueError:  # built in
        return {}
    return {
        "async": inspect.iscoroutinefunction(value) or inspect.isasyncgenfunction(value),
        "parameters": [
            {"name": one.name, "kind": one.kind.name, "default": default_of(one)}
            for one in parameters
        ],
    }


def default_of(parameter):
    value = parameter.default
    if value is inspect.Parameter.empty:
        return None
    return repr(value) if isinstance(value, str | int | float | bool | None) else "<object>"


def command_line():
    main = importlib.import_module("swarmpy.cli.main")
    return dict(commands("swarmpy", typer.main.get_command(main.app)))


def commands(path, command):
    arguments = [one for one in command.params if one.param_type_name == "argument"]
    options = [one for one in command.params if one.param_type_name == "option"]
    required = [one.opts[0] for one in options if one.required]
    required += [f"argument {n}" for n, one in enumerate(arguments, 1) if one.required]
    yield path, {"required": required}
    for number, argument in enumerate(arguments, 1):
        yield f"{path} argument {number}", {"repeatable": argument.nargs == -1}
    for option in options:
        # The releases use a Typer in which that attribute is called `type`.
        kind = getattr(option, "type_descriptor", None) or option.type
        choices = getattr(kind, "choices", None) or ()
        for flag in (*option.opts, *option.secondary_opts):
            yield f"{path} {flag}", {
                "takes_value": not (option.is_flag or option.count),
                "repeatable": option.multiple,
                "choices": [one.value if isinstance(one, enum.Enum) else one for one in choices],
            }  # fmt: skip
    if hasattr(command, "list_commands"):
        names = command.known() if hasattr(command, "known") else command.list_commands(None)
        for name in {*names, *command.commands}:
            yield from commands(f"{path} {name}", command.get_command(None, name))


def protobuf():
    found = {}
    for name in modules_of("swarmpy.pb"):
        if not name.endswith("_pb2"):
            continue
        file = importlib.import_module(name).DESCRIPTOR
        found.update(messages(name, file.message_types_by_name.values()))
        found.update(enums(file.enum_types_by_name.values()))
        for service in file.services_by_name.values():
            for method in service.methods:
                found[method.full_name] = {
                    "request": method.input_type.full_name,
                    "response": method.output_type.full_name,
                    "client_streaming": method.client_streaming,
                    "server_streaming": method.server_streaming,
                }
    return found


def messages(module, descriptors):
    for message in descriptors:
        yield message.full_name, {"module": module}
        for field in message.fields:
            named = field.message_type or field.enum_type
            yield field.full_name, {
                "number": field.number,
                "type": named.full_name if named else field.type,
                "repeated": field.is_repeated,
                "oneof": field.containing_oneof and field.containing_oneof.name,
            }  # fmt: skip
        yield from messages(module, message.nested_types)
        yield from enums(message.enum_types)


def enums(descriptors):
    for one in descriptors:
        for value in one.values:
            yield f"{one.full_name}.{value.name}", {"number": value.number}


def environment_variables():
    """Return the SWARMPY_* names among the package's string constants."""
    return {
        node.value: {}
        for path in PACKAGE.rglob("*.py")
        if "SWARMPY_" in (text := path.read_text())
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Constant) and re.fullmatch(r"SWARMPY_[A-Z_]+", str(node.value))
    }


def entry_points():
    """Return the modules that installed units and running nodes start with `python -m`."""
    found = {}
    for path in PACKAGE.rglob("*.py"):
        if path.stem == "__main__" or '\nif __name__ == "__main__":' in path.read_text():
            parts = path.relative_to(PACKAGE.parent).with_suffix("").parts
            found[".".join(parts).removesuffix(".__main__")] = {}
    started_by_path = ("task_supervisor", "holder_main", "watchdog_main")
    return {name: {} for name in found if not name.endswith(started_by_path)}


if __name__ == "__main__":
    surface = {
        "python": python_api(set(json.load(sys.stdin))),
        "cli": command_line(),
        "protobuf": protobuf(),
        "environment": environment_variables(),
        "entry points": entry_points(),
    }
    json.dump({"package": str(PACKAGE), "surface": surface}, sys.stdout)
