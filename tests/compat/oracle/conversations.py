"""What both brokers are led through. A conversation is a function of a session and a version of its API; names of topics and groups
carry the version, so that no two meet.

`fixed` fields stay as they are: waits that would take minutes, and counts that would make a broker work for minutes.
"""

import time

from tests.compat.oracle.mutate import variants

CONVERSATIONS = []
# The coordinator is loading, is not available, has moved, or still writes the previous markers; or a batch may be out of order.
TRANSIENT = {14, 15, 16, 19, 51}


def conversation(api, *, versions=None):
    """Registers a conversation for the lowest, a middle and the highest version of `api` that both serve, or for `versions`."""
    def register(function):
        CONVERSATIONS.append((api, versions, function))
        return function
    return register


def ask_variants(s, api, version, base, fixed=()):
    for label, body in variants(s.definitions[f"{api}Request"], version, base, fixed):
        s.ask(api, version, body, label)


def error_codes(value):
    if isinstance(value, list):
        return set().union(*map(error_codes, value))
    if isinstance(value, dict):
        return {code for name, code in value.items() if name.endswith("rrorCode")} | error_codes(list(value.values()))
    return set()


def ask_until(s, api, version, body, label, is_final=lambda response: True):
    """Retries as a client does, and records only the last response. Without a label it records nothing."""
    deadline = time.monotonic() + 20
    while True:
        response = s.ask(api, version, body, label)
        is_done = response is None or not error_codes(response) & TRANSIENT and is_final(response) or time.monotonic() > deadline
        if not (is_done and label):
            s.transcript.pop()
        if is_done:
            return response
        time.sleep(0.02)
