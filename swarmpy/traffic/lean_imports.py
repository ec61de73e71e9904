"""Importing this module first keeps libraries from loading what the traffic process never uses."""

import sys
from types import ModuleType
from typing import Any, cast

from google.protobuf.internal import api_implementation


def _leave_empty(*names: str) -> None:
    """Let these modules be imported, with None for every attribute."""
    for name in set(names) - sys.modules.keys():
        sys.modules[name] = ModuleType(name)
        vars(sys.modules[name])["__getattr__"] = lambda _attribute: None


for _name in ("rich", "greenlet", "twisted"):  # optional for structlog
    sys.modules.setdefault(_name, cast("Any", None))  # None makes the import fail
_leave_empty("structlog.stdlib", "structlog.testing", "structlog.threadlocal")
_leave_empty("importlib.metadata")  # dnspython then finds none of its optional dependencies
if api_implementation.Type() == "upb":
    _leave_empty("google.protobuf.internal.python_message")
