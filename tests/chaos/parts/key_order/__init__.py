"""The parts of tests/chaos/key-order and key-order-bench."""
