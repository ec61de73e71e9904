"""Importing this module first keeps libraries from loading optional dependencies."""

import sys
from types import ModuleType
from typing import Any, cast

for _name in ("rich", "greenlet", "twisted"):  # of structlog
    sys.modules.setdefault(_name, cast("Any", None))  # None makes the import fail
# dnspython looks for its own with this large module, and takes any error to mean that none exists.
sys.modules.setdefault("importlib.metadata", ModuleType("importlib.metadata"))
for _name in ("structlog.stdlib", "structlog.testing", "structlog.threadlocal"):  # never used
    _module = sys.modules.setdefault(_name, ModuleType(_name))
    vars(_module)["__getattr__"] = lambda _attribute: None  # structlog re-exports some names
