"""Derives native objects from the set of stored Kubernetes objects. See README.md."""

from swarmpy.kubernetes.controllers.admission import admit
from swarmpy.kubernetes.controllers.dependents import dependents
from swarmpy.kubernetes.controllers.derivation import derive
from swarmpy.kubernetes.controllers.persistent_volumes import keep_claim_ref

__all__ = ["admit", "dependents", "derive", "keep_claim_ref"]
