"""Pure networking logic: endpoints, routing tables, overlays and network policies."""
