"""The tests in Python. Their scripts start through tests/python, which makes this package importable."""
