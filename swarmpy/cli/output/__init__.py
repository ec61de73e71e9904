"""Terminal input and output: tables, JSON and YAML, progress, logs and prompts."""
