"""What the tests share: builders, fakes, conformance suites, simulators and local servers."""
