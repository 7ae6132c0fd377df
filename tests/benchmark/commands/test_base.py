"""`pdmd bench --base` chooses the model that the others are judged against."""

import pytest

from tests.support import wording
from tests.support.two_folders import write_clips
from tests.support.wording import says

BOTH = "bench", "--media", "student", "--media", "base", "--report-only", "--quiet"


@pytest.mark.integration
def test_the_base_is_named_as_in_the_table_or_as_on_the_command_line(cli, capfd, tmp_path) -> None:
    write_clips(tmp_path)
    for option, answer in [([], "motion: base against student"), (["--base=base"], "motion: student against base")]:
        assert cli(*BOTH, *option) == 0
        assert capfd.readouterr().out.startswith(answer)
    assert cli(*BOTH, "--base=./base/") == 0
    assert capfd.readouterr().out.startswith("motion: student against base: passed")
    assert cli("bench", "--media=student", "--base=base", "--report-only") == 0  # it was measured before
    assert capfd.readouterr().out.startswith("motion: student against base: passed")


def test_an_unknown_base_is_refused_before_any_work(refused, tmp_path) -> None:
    write_clips(tmp_path)
    assert says(refused(*BOTH, "--base=bas"), wording.DID_YOU_MEAN, name="base")
