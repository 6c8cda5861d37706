"""Scenarios for the Compose files."""

import engine
from load import Load
from steps import call


def dev() -> None:
    """compose.dev.yaml keeps its records through a kill."""
    compose = ["docker", "compose", "-f", "deploy/compose.dev.yaml"]
    with engine.running():
        engine.build_image(engine.current_binary())
        call(*compose, "up", "-d", "--wait")
        call(*compose, "exec", "thalweg", "thalweg", "topic", "create", "load", "-p", "3")
        load = Load("127.0.0.1:9092", "load", 3)
        load.advance()
        call(*compose, "kill")
        call(*compose, "up", "-d", "--wait")
        load.advance()
        load.verify()


SCENARIOS = {"compose-dev": dev}
