"""The parts of tests/chaos/evictions."""
