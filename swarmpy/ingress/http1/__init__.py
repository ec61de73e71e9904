"""HTTP/1.1 parsing and connections, downstream and upstream."""
