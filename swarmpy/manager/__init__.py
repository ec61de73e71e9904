"""The control plane: code that runs on managers, most of it only on the leader."""
