"""The parts of tests/chaos/assignments."""
