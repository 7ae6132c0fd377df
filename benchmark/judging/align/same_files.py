"""Recognises that a student's samples are the very files of its base, and whether that is to be expected."""

from ...results.saved import LEADING_COLUMNS, SavedResult, key_of
from ...results.schema import maker_of, media_folder


def have_same_files(base: SavedResult, student: SavedResult) -> bool:
    """Return whether two results, whose paired samples have the same ids, were measured on the same files.

    Usually the checksums decide. If a result has none, all values that both results have must be equal.
    """
    base_rows = {key_of(row): row for row in base.built_in_rows}
    student_rows = {key_of(row): row for row in student.built_in_rows}
    if student.result.round and base.by_prompt.keys() == student.by_prompt.keys():
        # --until-decided may have stopped the student before it reached all of the base's seeds.
        base_rows = {key: row for key, row in base_rows.items() if key in student_rows}
    if not base_rows or base_rows.keys() != student_rows.keys():
        return False

    pairs = [(row, student_rows[key]) for key, row in base_rows.items()]
    if all(base_row.get("sha256") and student_row.get("sha256") for base_row, student_row in pairs):
        return all(base_row["sha256"] == student_row["sha256"] for base_row, student_row in pairs)

    for base_row, student_row in pairs:
        # The columns that name or describe a sample, and do not measure it, may differ.
        measured_columns = (base_row.keys() & student_row.keys()) - {*LEADING_COLUMNS, "why", "sha256", "problems"}
        if any(base_row[column] != student_row[column] for column in measured_columns):
            return False
    return base.prompts == student.prompts  # the rows of prompts.csv, with values such as diversity


def is_same_model(base: SavedResult, student: SavedResult) -> bool:
    """Return whether two results with the same files are meant to come from one model.

    Any two of pdmd's students count as one model, because a student may be trained again under any name. For another
    tool's samples only the folder is known, so the folders must agree. A function only needs the same name, since a
    harmless edit changes its checksum. Any other model must have the same name, weights and LoRAs.
    """
    base_model, student_model = maker_of(base.result), maker_of(student.result)
    if base_model.get("kind") == student_model.get("kind") == "student":
        return True
    base_folder, student_folder = media_folder(base.result, base.path), media_folder(student.result, student.path)
    if base_folder and student_folder:
        return base_folder.resolve() == student_folder.resolve()
    keys = ["kind", "name"]
    if base_model.get("kind") != "function":
        keys += "sha256", "fine_tune", "added_lora"
    return all(base_model.get(key) == student_model.get(key) for key in keys)
