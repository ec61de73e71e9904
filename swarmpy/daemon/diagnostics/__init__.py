"""Node readiness conditions and the checks of `swarmpy doctor`."""
