"""Fakes, conformance suites and deterministic cluster simulation. Part of the public API."""
