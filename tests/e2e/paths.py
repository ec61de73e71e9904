"""Repository paths used by the end-to-end tests."""

from pathlib import Path

REPO_ROOT = Path(__file__).parents[2]
TUTORIAL = REPO_ROOT / "tests" / "kubernetes" / "decode" / "cases"
"""The directory with the tutorial-*.yaml manifests."""
