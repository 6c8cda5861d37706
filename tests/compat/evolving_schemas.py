"""Random schemas that change step by step, in each format, and records in which every value is unique."""

import base64
import itertools
import json
from dataclasses import dataclass, field


@dataclass
class Kind:
    """`name` is a scalar's, or record, list, map or union. `parts` are a record's fields, or else kinds."""

    name: str
    parts: list = field(default_factory=list)
    label: str = ""
    dropped: dict = field(default_factory=dict)


@dataclass
class Field:
    identity: int
    name: str
    kind: Kind
    number: int
    aliases: list = field(default_factory=list)


def walk(kind):
    yield kind
    for part in kind.parts:
        yield from walk(part.kind if kind.name == "record" else part)


def fields_of(root):
    return [one for kind in walk(root) if kind.name == "record" for one in kind.parts]


class Format:
    changes = ("add", "add", "drop", "rename", "retype", "retype", "repeat", "reorder", "replace")
    prefix = "R"

    def __init__(self, random):
        self.random, self.count = random, itertools.count(1)
        self.tokens = itertools.count(1000)
        self.field_names = ["id", *"bcdef"]

    def record(self, depth, size):
        record = Kind("record", label=f"{self.prefix}{next(self.count)}")
        for _ in range(size):
            self.add(record, depth)
        return record

    def kind(self, depth, names=("scalar", "scalar", "scalar", "record", "record", "list", "map")):
        name = self.random.choice(names) if depth < 3 else "scalar"
        if name == "scalar":
            return Kind(self.random.choice(list(self.scalars)))
        if name == "record":
            return self.record(depth + 1, self.random.randrange(3))
        return Kind(name, [self.kind(depth + 1, ("scalar", "record"))])

    def free_name(self, record, unlike=()):
        """Few names, so that they return."""
        free = [name for name in self.field_names if name not in [one.name for one in record.parts] and name not in unlike]
        return self.random.choice(free or [f"n{next(self.count)}"])

    def add(self, record, depth):
        name = self.free_name(record)
        added = record.dropped.pop(name, None) or Field(next(self.count), name, self.kind(depth), 0)
        added.number, added.aliases = next(self.count), []
        record.parts.insert(self.random.randint(0, len(record.parts)), added)

    def change(self, root):
        """Returns the name of the change, and the identity of a field whose type it changed."""
        record = self.random.choice([kind for kind in walk(root) if kind.name == "record"])
        change = self.random.choice(self.changes) if record.parts else "add"
        one = self.random.choice(record.parts or [None])
        if change in ("add", "replace"):
            self.add(record, 1)
        if change in ("drop", "replace"):
            record.parts.remove(one)
            record.dropped[one.name] = one
        elif change == "rename":
            one.aliases, one.name = [one.name], self.free_name(record, record.dropped)
        elif change == "reorder":
            self.random.shuffle(record.parts)
        elif change == "repeat" and one.kind.name not in ("map", "union"):
            one.kind = one.kind.parts[0] if one.kind.name == "list" else Kind("list", [one.kind])
        elif change == "retype":
            kind = one.kind.parts[0] if one.kind.name in ("list", "map") else one.kind
            kind.name = self.random.choice(self.scalars.get(kind.name, [kind.name]))
        elif change == "branch":
            branches = one.kind.parts if one.kind.name == "union" else [one.kind]
            if len(branches) > 1 and self.random.random() < 0.5:
                branches.remove(self.random.choice(branches))
            else:
                branches.insert(self.random.randint(0, len(branches)), self.record(2, 2))
            one.kind = Kind("union", branches) if len(branches) > 1 else branches[0]
        return change, one.identity if change in ("repeat", "retype", "branch") else None

    def value(self, kind, places, path=()):
        """Adds to `places` the fields that lead to each token."""
        if kind.name == "record":
            return {one.name: self.value(one.kind, places, (*path, one)) for one in kind.parts}
        if kind.name == "list":
            return [self.value(kind.parts[0], places, path) for _ in range(self.random.randrange(3))]
        if kind.name == "map":
            return {"key": self.value(kind.parts[0], places, path)}
        if kind.name == "union":
            branch = self.random.choice(kind.parts)
            return {branch.label or branch.name.replace("list", "array"): self.value(branch, places, path)}
        if kind.name in ("bool", "boolean"):
            return True
        token = next(self.tokens)
        places[token] = path
        texts = {"string": f"é{token}", "bytes": base64.b64encode(b"\xff%d" % token).decode()}
        return token + 0.5 if kind.name in ("float", "double", "number") else texts.get(kind.name, token)


class Avro(Format):
    name = "AVRO"
    changes = (*Format.changes, "branch", "branch", "branch")
    # With the types that each may become.
    scalars = {"int": ["long", "float", "double"], "long": ["int", "float", "double"], "float": ["double", "int"],
               "double": ["float", "string"], "string": ["bytes", "bytes", "int"], "bytes": ["string"]}

    def text(self, root):
        return json.dumps(self.schema(root))

    def schema(self, kind):
        if kind.name == "record":
            def branches(kind):
                return [self.schema(branch) for branch in (kind.parts if kind.name == "union" else [kind])]

            fields = [{"name": one.name, "type": ["null", *branches(one.kind)], "default": None, "aliases": one.aliases} for one in kind.parts]
            return {"type": "record", "name": kind.label, "fields": fields}
        if kind.name == "list":
            return {"type": "array", "items": self.schema(kind.parts[0])}
        return {"type": "map", "values": self.schema(kind.parts[0])} if kind.name == "map" else kind.name


class Protobuf(Format):
    name = "PROTOBUF"
    integers = ["int32", "int64", "uint32", "uint64", "bool", "State"]
    scalars = dict.fromkeys(integers, integers) | {"string": ["bytes"], "bytes": ["string"], "float": ["double"], "double": ["float"]}
    numbers_by_position = False

    def __init__(self, random):
        super().__init__(random)
        # The registry refuses the removal of a message.
        self.messages = {}

    def text(self, root):
        for record in (kind for kind in walk(root) if kind.name == "record"):
            self.messages[record.label] = " ".join(f"{self.type(one.kind)} {one.name} = {at if self.numbers_by_position else one.number};"
                                                   for at, one in enumerate(record.parts, 1))
        messages = " ".join(f"message {label} {{ {fields} }}" for label, fields in self.messages.items())
        return f'syntax = "proto3"; {messages} enum State {{ UNSET = 0; }}'

    def type(self, kind):
        if kind.name == "list":
            return f"repeated {self.type(kind.parts[0])}"
        return f"map<string, {self.type(kind.parts[0])}>" if kind.name == "map" else kind.label or kind.name


class Renumbered(Protobuf):
    """Numbers fields by position. Nothing would tell a replaced field from a renamed one."""

    changes = ("add", "drop", "retype", "reorder")
    scalars = {"string": ["bytes"]}
    numbers_by_position = True


class Connect(Renumbered):
    """The same, with the names that Connect's converter gives its messages."""

    changes = (*Renumbered.changes, "replace", "replace")
    prefix = "ConnectDefault"


class Json(Format):
    name = "JSON"
    changes = tuple(change for change in Format.changes if change != "rename")
    scalars = {"integer": ["number", "any"], "number": ["integer", "any"], "string": ["any"], "boolean": ["any"], "any": ["string"]}

    def text(self, root):
        return json.dumps(self.schema(root))

    def schema(self, kind):
        if kind.name == "record":
            return {"type": "object", "properties": {one.name: self.schema(one.kind) for one in kind.parts}, "additionalProperties": False}
        if kind.name == "list":
            return {"type": "array", "items": self.schema(kind.parts[0])}
        if kind.name == "map":
            return {"type": "object", "additionalProperties": self.schema(kind.parts[0])}
        return {"type": ["number", "string", "boolean"] if kind.name == "any" else kind.name}


FORMATS = [Avro, Protobuf, Json, Avro, Renumbered, Connect]
