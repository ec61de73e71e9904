"""The control API: handler classes whose methods are named after the RPCs."""
