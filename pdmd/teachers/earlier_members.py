"""Keeps the earlier names of a teacher's members working, also in users' families."""

from __future__ import annotations

from typing import Any

#: A teacher's members in version 0.8.0, and their names today.
TEACHER_MEMBERS = {
    "prove": "check_parity",
    "recall": "restore_from_student",
    "no_prompt": "negative_prompt_text",
    "_no_prompt": "_negative_cond",
}


def alias_teacher_members(family: type) -> None:
    """Give the members that a teacher's class defines both their earlier name and today's. A family can then override
    either, and call either on `super()`."""
    for earlier, today in TEACHER_MEMBERS.items():
        owner = next((base for base in family.__mro__ if vars(base).keys() & {earlier, today}), object)
        if earlier in vars(owner) and today not in vars(owner):
            member = vars(owner)[earlier]
            setattr(family, today, member if callable(member) else attribute_alias(earlier))
        elif today in vars(owner) and earlier not in vars(owner):
            setattr(family, earlier, vars(owner)[today])


def attribute_alias(name: str) -> Any:
    """An attribute that reads and writes the attribute with this name."""
    return property(lambda self: getattr(self, name), lambda self, value: setattr(self, name, value))
