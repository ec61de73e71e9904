"""Network diagnostics: `swarmpy network doctor` and the interpretation of probe results."""
