"""HTTP/2 connections, downstream and upstream."""
