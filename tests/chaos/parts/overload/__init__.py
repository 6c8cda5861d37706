"""The parts of tests/chaos/overload."""
