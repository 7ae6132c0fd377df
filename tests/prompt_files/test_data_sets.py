"""What a data set holds besides its captions: lists of its files, placeholders, and images without a caption."""

import pytest

from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.io.prompt_files.prompt_file import read_rows
from pdmd.teachers import Prompts, load_teacher
from pdmd.train.data.long_lists import training_subset
from pdmd.train.data.training_prompts import checksum, prompts_of
from tests.support import tiny_pipelines

CAPTIONS = ["a red circle", "a blue square", "a green cross"]
PATHS = ["videos/0.mp4", "my clips/1.MP4", "2.mp4"]


@pytest.fixture
def data_set(tmp_path):
    (tmp_path / "prompt.txt").write_text("\n".join(CAPTIONS))
    (tmp_path / "videos.txt").write_text("\n".join(PATHS))
    return tmp_path


@pytest.fixture(scope="module")
def teacher(tmp_path_factory):
    return load_teacher(str(tiny_pipelines.wan(tmp_path_factory.mktemp("wan"), domain="open")))


def test_a_list_of_files_is_no_list_of_prompts(data_set):
    assert [row["text"] for _, row in read_rows(data_set)] == CAPTIONS
    with pytest.raises(UserError, match=r"videos/0\.mp4"):
        read_rows(data_set / "videos.txt")


def test_prompts_may_end_in_the_name_of_a_file(tmp_path):
    (tmp_path / "prompts.txt").write_text("a selfie, IMG_1024.jpg\na beach at dusk, IMG_2048.jpg")
    assert len(read_rows(tmp_path / "prompts.txt")) == len(read_rows(tmp_path)) + 1 == 2


@pytest.mark.parametrize("count", [4, 100])
def test_a_run_that_began_with_the_list_of_files_continues_with_it(data_set, teacher, count):
    config = Config(prompts=str(data_set), prompt_count=count)
    begun_with = [row["text"] for _, row in training_subset([("", {"text": x}) for x in CAPTIONS + PATHS], config)]
    assert prompts_of(config, teacher, [1], None, checksum([Prompts(begun_with)]))[1].texts == begun_with


@pytest.mark.parametrize("placeholder", ["[trigger]", "{TRIGGER}", "<trigger_word>", "[name]"])
def test_a_placeholder_stops_a_new_run_and_is_named_elsewhere(tmp_path, teacher, placeholder):
    prompts = ["a [very] red trigger", f"{placeholder} on a beach"]
    (tmp_path / "prompts.txt").write_text("\n".join(prompts))
    config, messages = Config(prompts=str(tmp_path / "prompts.txt")), []
    with pytest.raises(UserError, match=r"line 2: .* placeholder"):
        prompts_of(config, teacher, [1])
    assert prompts_of(config, teacher, [1], None, checksum([Prompts(prompts)]))[1].texts == prompts
    read_rows(tmp_path / "prompts.txt", messages.append)
    assert [placeholder in message for message in messages] == [True]


def test_images_without_a_caption_are_counted(tmp_path):
    (tmp_path / "masks").mkdir()
    for name in "0.png", "1.png", "masks/0.png":
        (tmp_path / name).touch()
    for number in 0, 1:
        (tmp_path / f"{number}.txt").write_text("a fox")
    messages = []
    read_rows(tmp_path, messages.append)
    assert messages == []
    (tmp_path / "2.png").touch()
    assert len(read_rows(tmp_path, messages.append)) == 2
    (message,) = messages
    assert "1 of 3" in message
    assert "2.txt" in message
