"""The registry of views and actions. Each module here computes the models of some pages."""

from __future__ import annotations

from collections.abc import Mapping

from swarmpy.dashboard.pages import overview
from swarmpy.dashboard.views import Action, Stream, View

VIEWS: Mapping[str, View | Stream] = {
    **overview.VIEWS,
}
ACTIONS: Mapping[str, Action] = {}
