"""The operator actions and the accidents of tests/chaos/accidents."""
