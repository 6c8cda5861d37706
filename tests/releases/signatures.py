"""Writes the types and signatures of rustdoc's JSON as text, without the names of arguments."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any


def unwrap(value: dict | str) -> tuple[str, Any]:
    """The variant and the content of a serialized enum."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


@dataclass
class Signatures:
    name_of: Callable[[int], str]
    own_type: str = "Self"

    def inside(self, own_type: dict) -> "Signatures":
        return replace(self, own_type=self.type(own_type))

    def item(self, kind: str, body: Any) -> str:
        match kind:
            case "module" | "macro":
                return kind
            case "struct" | "enum":
                return kind + self.generics(body["generics"])
            case "trait" | "assoc_type":
                return f"{'unsafe ' * body.get('is_unsafe', False)}{kind}({self.bounds(body['bounds'])}){self.generics(body['generics'])}"
            case "variant":
                return f"variant = {body['discriminant']['value']}" if body["discriminant"] else kind
            case "struct_field":
                return self.type(body)
            case "constant" | "assoc_const" | "static":
                return f"{kind} {self.type(body['type'])}"
            case "type_alias":
                return f"type {self.type(body['type'])}{self.generics(body['generics'])}"
            case "function":
                return self.function(body) + self.generics(body["generics"])
        raise ValueError(f"unknown kind of item: {kind}")

    def function(self, body: dict) -> str:
        inputs = ", ".join("self: " * (name == "self") + self.type(kind) for name, kind in body["sig"]["inputs"])
        prefix = "async " * body["header"]["is_async"] + "unsafe " * body["header"]["is_unsafe"]
        return f"{prefix}fn({inputs}) -> {self.type(body['sig']['output'])}"

    def type(self, value: dict | None) -> str:
        """Also writes generic arguments and bounds."""
        kind, body = unwrap(value or {"tuple": []})
        match kind:
            case "generic" | "primitive" | "lifetime" | "outlives" | "param":
                return self.own_type if body == "Self" else body
            case "resolved_path":
                return self.path(body)
            case "type" | "equality":
                return self.type(body)
            case "const":
                return body["expr"]
            case "tuple":
                return f"({self.types(body)})"
            case "slice":
                return f"[{self.type(body)}]"
            case "array":
                return f"[{self.type(body['type'])}; {body['len']}]"
            case "borrowed_ref":
                lifetime = f"{body['lifetime']} " if body["lifetime"] else ""
                return f"&{lifetime}{'mut ' * body['is_mutable']}{self.type(body['type'])}"
            case "raw_pointer":
                return f"*{'mut' if body['is_mutable'] else 'const'} {self.type(body['type'])}"
            case "function_pointer":
                return self.function(body)
            case "impl_trait" | "constraint":
                return f"impl {self.bounds(body)}"
            case "dyn_trait":
                return "dyn " + " + ".join(filter(None, [*sorted(self.path(one["trait"]) for one in body["traits"]), body["lifetime"]]))
            case "qualified_path":
                return f"<{self.type(body['self_type'])}>::{body['name']}"
            case "trait_bound":
                return "?" * (body["modifier"] == "maybe") + self.path(body["trait"])
            case "use":
                return f"use<{self.types(body)}>"
        raise ValueError(f"unknown kind of type: {kind}")

    def types(self, values: list[dict]) -> str:
        return ", ".join(map(self.type, values))

    def bounds(self, values: list[dict]) -> str:
        return " + ".join(sorted(map(self.type, values)))

    def path(self, path: dict) -> str:
        name = self.name_of(path["id"])
        if not path["args"]:
            return name
        kind, body = unwrap(path["args"])
        if kind == "parenthesized":
            return f"{name}({self.types(body['inputs'])}) -> {self.type(body['output'])}"
        arguments = [*map(self.type, body["args"]), *(f"{one['name']} = {self.type(one['binding'])}" for one in body["constraints"])]
        return f"{name}<{', '.join(arguments)}>" if arguments else name

    def generics(self, generics: dict) -> str:
        parameters, bounds = [], []
        for parameter in generics["params"]:
            kind, body = unwrap(parameter["kind"])
            if not body.get("is_synthetic"):
                parameters.append(parameter["name"] + (f" = {self.type(body['default'])}" if kind == "type" and body["default"] else ""))
                bounds += [f"{parameter['name']}: {self.type(bound)}" for bound in body.get("bounds", [])]
        for _, body in map(unwrap, generics["where_predicates"]):
            bounds += [f"{self.type(body['type'])}: {self.type(bound)}" for bound in body.get("bounds", [])]
        return f" with <{', '.join(parameters + sorted(bounds))}>" if parameters or bounds else ""
