"""Checks parsed JSON against a JSON Schema, and raises UserError with one line that names the first wrong value.

strict.py is for a file whose keys are the fields of a dataclass. This check is for a file that has a published schema,
and may have further keys. It knows only the KEYWORDS of pdmd's own schemas. The package jsonschema knows all, but it
would add five packages, one of them compiled, to the light installation. The tests compare the two.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from types import NoneType
from typing import Any

from pdmd.errors import UserError, suggest
from pdmd.io.strict import TYPE_NAMES, short_repr

Schema = Mapping[str, Any]
KEYWORDS = (
    *("$ref", "type", "const", "enum", "pattern", "minimum", "exclusiveMinimum", "exclusiveMaximum"),
    *("items", "required", "properties", "additionalProperties"),
)
#: The types that the parser returns for each type of a schema, the usual type first.
PARSED_TYPES: Mapping[str, tuple[type, ...]] = {
    "object": (dict,),
    "array": (list,),
    "string": (str,),
    "number": (float, int),
    "integer": (int,),
    "boolean": (bool,),
    "null": (NoneType,),
}


def checked(content: Any, schema: Schema, where: str) -> Any:
    """Return a copy of `content` in which an integer that was written as 4.0 is 4. Raises UserError if the content does
    not fit the schema. `where` is the start of that message, such as the file's name."""
    return _Checker(schema.get("$defs", {}), where).value(content, schema, key="")


@dataclass(frozen=True)
class _Checker:
    """Each method gets a value, its part of the schema, and its key in the file, such as "metrics[0].unit"."""

    definitions: Mapping[str, Schema]
    where: str

    def value(self, value: Any, schema: Schema, key: str) -> Any:
        if "$ref" in schema:
            schema = self.definitions[schema["$ref"].removeprefix("#/$defs/")]
        if type(value) is float and value.is_integer() and "integer" in _type_names(schema):
            value = int(value)
        if problem := _wrong_type(value, schema) or _not_allowed(value, schema):
            raise UserError(f"{self.where}: {key} = {short_repr(value)} {problem}")
        if isinstance(value, dict):
            return self.table(value, schema, key)
        if isinstance(value, list) and "items" in schema:
            return [self.value(item, schema["items"], f"{key}[{i}]") for i, item in enumerate(value)]
        return value

    def table(self, table: dict[str, Any], schema: Schema, key: str) -> dict[str, Any]:
        prefix = f"{key}." if key else ""
        for name in schema.get("required", ()):
            if name not in table:
                raise UserError(f"{self.where}: {prefix}{name} is missing")

        properties, others = schema.get("properties", {}), schema.get("additionalProperties")
        copy = {}
        for name, item in table.items():
            item_schema = properties.get(name, others)
            item_key = prefix + (name if name.isidentifier() else short_repr(name))  # it may have a line break
            if item_schema is False:
                raise UserError(f"{self.where}: unknown key {item_key}; {suggest(name, properties)}")
            copy[name] = self.value(item, item_schema, item_key) if item_schema else item
        return copy


def _type_names(schema: Schema) -> list[str]:
    """Return the types that a schema allows. The list is empty if it allows all."""
    names = schema.get("type", [])
    return [names] if isinstance(names, str) else names


def _wrong_type(value: Any, schema: Schema) -> str:
    """Return words such as "is not a list", or "" if the value has one of the schema's types."""
    names = _type_names(schema)
    if not names or any(type(value) in PARSED_TYPES[name] for name in names):
        return ""
    usual_type = PARSED_TYPES[names[0]][0]
    return f"is not {TYPE_NAMES[usual_type]}"


def _not_allowed(value: Any, schema: Schema) -> str:
    """Return words such as "is out of range", or "" if the schema's choices, pattern and range allow the value."""
    choices = [schema["const"]] if "const" in schema else schema.get("enum")
    if choices and value not in choices:
        return f"is not {' or '.join(map(repr, choices))}"
    if isinstance(value, str) and "pattern" in schema and not re.search(schema["pattern"], value):
        return f"does not match {schema['pattern']}"
    if type(value) in (int, float):
        is_too_small = "minimum" in schema and value < schema["minimum"]
        is_too_small |= "exclusiveMinimum" in schema and value <= schema["exclusiveMinimum"]
        is_too_large = "exclusiveMaximum" in schema and value >= schema["exclusiveMaximum"]
        if is_too_small or is_too_large:
            return "is out of range"
    return ""
