"""The end-to-end tests that run outside the long tier: one for each feature."""

LOOPBACK_SWARM = (
    "tests/e2e/workloads/test_quickstart.py::test_hello_process_runs_as_processes_without_an_engine"
)
FEATURES = {}
