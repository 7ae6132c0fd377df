"""Turns the parsed content of a JSON or TOML file into a dataclass, or raises UserError with one line that says what is
wrong.

The dataclass is the schema: its fields are the keys, and their types say what a value may be. A number's type can carry
its range, as in `steps: Annotated[int, Range(1, 1000)]`. Lists, tuples, dicts, literals, unions and nested dataclasses
are checked too.

`where` is the start of an error message, such as the file's name or "--set".
"""

from collections.abc import Mapping, Sequence
from dataclasses import MISSING, dataclass, fields, is_dataclass
from functools import cache
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin, get_type_hints

from pdmd.errors import UserError, suggest


@dataclass(frozen=True)
class Range:
    """The numbers from `low` to `high`, including both, except for an end that is listed in `without`."""

    low: float
    high: float = 10**9
    without: tuple[float, ...] = ()

    def __contains__(self, x: float) -> bool:
        return self.low <= x <= self.high and x not in self.without

    def __str__(self) -> str:
        if not self.without:
            return f"{self.low} to {self.high}"
        above = "more than" if self.low in self.without else "at least"
        below = "less than" if self.high in self.without else "at most"
        return f"{above} {self.low} and {below} {self.high}"


Count = Annotated[int, Range(1)]
CountOr0 = Annotated[int, Range(0)]
Positive = Annotated[float, Range(0, without=(0,))]
NotNegative = Annotated[float, Range(0)]
Share = Annotated[float, Range(0, 1, without=(1,))]
#: The range of numbers whose type states none. It excludes infinity and NaN.
ANY = Range(-(10**12), 10**12)
#: What messages call a value of each type.
TYPE_NAMES = {
    int: "a whole number",
    float: "a number",
    str: "text",
    bool: "true or false",
    list: "a list",
    dict: "a table",
}


def read[T](kind: type[T], values: Any, where: str) -> T:
    """Return the dataclass `kind`, built from a table of its fields.

    Raises UserError for a key that is unknown or missing, and for a value of the wrong type or out of range.
    """
    if not isinstance(values, Mapping):
        raise UserError(f"{where}: expected a table, got {short_repr(values)}")
    checked = check(kind, values, where)
    for field in fields(kind):  # type: ignore[arg-type]
        is_required = field.default is MISSING and field.default_factory is MISSING
        if is_required and field.name not in checked:
            raise UserError(f"{where}: {field.name} is missing")
    return kind(**checked)


def check(kind: type, values: Mapping[str, Any], where: str) -> dict[str, Any]:
    """Return the values of some fields of the dataclass `kind`, each converted to its type. Fields may be missing.

    Raises UserError for an unknown key, and for a value of the wrong type or out of range.
    """
    types = _field_types(kind)
    if unknown := [key for key in values if key not in types]:
        raise UserError(f"{where}: unknown key {unknown[0]!r}; {suggest(unknown[0], types)}")
    return {key: _checked(value, types[key], key, where) for key, value in values.items()}


@cache  # evaluating the annotations takes far longer than the check
def _field_types(kind: type) -> Mapping[str, Any]:
    return get_type_hints(kind, include_extras=True)


def _checked(value: Any, kind: Any, key: str, where: str) -> Any:
    """Return a value converted to the type `kind`. Raises UserError if it has another type, or is out of range."""
    # Reduce the annotation to one type and its range.
    if get_origin(kind) in (Union, UnionType):
        kind = _member_for(value, kind)
    limits = ANY
    if get_origin(kind) is Annotated:
        kind, limits = get_args(kind)

    if kind in (Any, NoneType):
        return value
    if get_origin(kind) is Literal:
        if value not in get_args(kind):
            raise UserError(f"{where}: {key} = {short_repr(value)}; {suggest(str(value), get_args(kind))}")
        return value

    if kind is int and type(value) is float and value.is_integer():  # as other programs write them: 42.0, 1e3
        value = int(value)
    if type(value) not in _parsed_types(kind):
        raise UserError(f"{where}: {key} = {short_repr(value)} is not {TYPE_NAMES[_parsed_types(kind)[0]]}")
    if kind in (int, float):
        if value not in limits:
            raise UserError(f"{where}: {key} = {short_repr(value)} is out of range: {limits}")
        return kind(value)
    if isinstance(value, list | dict):
        return _checked_container(value, kind, key, where)
    return value


def _member_for(value: Any, union: Any) -> Any:
    """Return the first member of a union that suits the value's type, or else the union's first member."""
    members = get_args(union)
    for member in members:
        if type(value) in _parsed_types(member):
            return member
    return members[0]


def _checked_container(container: list[Any] | dict[str, Any], kind: Any, key: str, where: str) -> Any:
    """Return a list or a table as the list, tuple, dict or dataclass `kind`, with each of its items checked."""
    if is_dataclass(kind):
        return read(kind, container, f"{where}, {key}")  # type: ignore[arg-type]
    if isinstance(container, list):
        items = [_checked(item, get_args(kind)[0], f"{key}[{i}]", where) for i, item in enumerate(container)]
        return tuple(items) if get_origin(kind) is tuple else items
    return {name: _checked(item, get_args(kind)[1], f"{key}.{name}", where) for name, item in container.items()}


def _parsed_types(kind: Any) -> tuple[type, ...]:
    """Return the types that a JSON or TOML parser may return for a field of the type `kind`, the usual type first. For
    example, a tuple is parsed as a list, and a float may be written as 5 instead of 5.0."""
    if get_origin(kind) is Annotated:
        kind = get_args(kind)[0]
    plain = get_origin(kind) or kind  # list for list[int]
    if plain is Literal:
        return (type(get_args(kind)[0]),)
    if is_dataclass(plain) or plain in (dict, Mapping):
        return (dict,)
    if plain in (list, tuple, Sequence):
        return (list,)
    return (float, int) if plain is float else (plain,)


def short_repr(value: Any) -> str:
    text = repr(value)
    return text if len(text) <= 80 else f"{text[:77]}..."
