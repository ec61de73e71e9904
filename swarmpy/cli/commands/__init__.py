"""Commands that call the control API, one module per top-level command."""
