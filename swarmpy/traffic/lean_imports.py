"""Importing this module first keeps libraries from loading optional dependencies."""

import sys
from types import ModuleType
from typing import Any, cast

for _name in ("rich", "greenlet", "twisted"):  # of structlog
    sys.modules.setdefault(_name, cast("Any", None))  # None makes the import fail
# dnspython looks for its own with this large module, and takes any error to mean that none exists.
sys.modules.setdefault("importlib.metadata", ModuleType("importlib.metadata"))
