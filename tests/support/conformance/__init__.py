"""Conformance suites that both the real and the fake implementation of an interface must pass.

Each suite is a tuple of async functions named after what they assert. The tests in
tests/conformance run them against both implementations.
"""
