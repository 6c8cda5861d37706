"""Conversations about client quotas. The values are too high to throttle anything."""

import itertools

from tests.compat.oracle.conversations import ask_until, conversation

RATE, PERCENT, HIGH = "producer_byte_rate", "request_percentage", 1e12


def entry(parts, *ops):
    return {"entity": [{"entityType": kind, "entityName": name} for kind, name in parts],
            "ops": [{"key": key, "value": value or 0, "remove": value is None} for key, value in ops]}


@conversation("AlterClientQuotas")
def quota_validation(s, version):
    def ask(label, *entries):
        s.ask("AlterClientQuotas", version, {"entries": list(entries), "validateOnly": True}, label)

    user = [("user", "a")]
    for parts in ([], [("user", "")], [("client-id", "")], [("other", "a")], [("ip", None), *user]):
        ask(str(parts), entry(parts, (RATE, HIGH)))
    for op in itertools.product((RATE, "consumer_byte_rate", PERCENT, "other"), (HIGH, 1e30, 1.5, 0, -1, None)):
        ask(str(op), entry(user, op))
    ask("no entries")
    ask("no changes", entry(user))
    ask("key twice", entry(user, (RATE, HIGH), (RATE, None)))
    ask("entity twice", entry(user, (RATE, HIGH)), entry(user, (PERCENT, HIGH)))
    ask("one of two", entry(user, (RATE, HIGH)), entry([("user", "b")], (RATE, -1)))
    ask("unsupported key", entry(user, ("controller_mutation_rate", HIGH)))
    ask("unsupported entity", entry([("ip", None)], ("connection_creation_rate", 1000)))


@conversation("DescribeClientQuotas")
def quota_filters(s, version):
    users, clients = ([[], [(kind, None)], [(kind, "a")]] for kind in ("user", "client-id"))
    entities = [user + client for user, client in itertools.product(users, clients)][1:]

    def set_all(value):
        s.ask("AlterClientQuotas", version, {"entries": [entry(parts, (RATE, value), (PERCENT, value)) for parts in entities]})
        ask_until(s, "DescribeClientQuotas", version, {}, "all", lambda response: bool(response["entries"]) == bool(value))

    set_all(HIGH)
    valid = [(kind, *match) for kind in ("user", "client-id", "ip") for match in ((0, "a"), (0, "b"), (1, None), (2, None))]
    invalid = [("", 2, None), ("other", 2, None), ("user", 0, None), ("user", 1, "a"), ("user", 2, "a"), ("user", 3, None)]
    filters = [[], *([one] for one in valid + invalid), *itertools.combinations(valid, 2)]
    for parts, strict in itertools.product(filters, (False, True)):
        components = [dict(zip(("entityType", "matchType", "match"), part, strict=True)) for part in parts]
        s.ask("DescribeClientQuotas", version, {"components": components, "strict": strict}, f"{parts} {strict}")
    set_all(None)
