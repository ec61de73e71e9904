"""Other people's words for what SwarmPy holds."""
