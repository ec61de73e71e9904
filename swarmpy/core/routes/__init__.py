"""HTTP routing without I/O: request parsing, route matching, filters and the routing table."""
