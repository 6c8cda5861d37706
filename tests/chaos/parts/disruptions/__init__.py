"""The parts of tests/chaos/disruptions."""
