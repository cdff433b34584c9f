"""The test of the examples notices wrong pages."""

from pathlib import Path

import pytest

from main import Reader, follow
from output import agrees
from pages import Options, PageError, examples

BOTH_LANGUAGES = """
<!-- test: any order -->
```python
in python
```
```rust
in rust
```
Both print:
```text
hello
```
```sh
in the shell
```
## Another topic
```text
no output
```
"""


def test_each_reader_runs_one_of_two_programs_that_share_their_output() -> None:
    for language in ("python", "rust"):
        program, command = examples(BOTH_LANGUAGES, language)
        assert (program.code, program.output, program.options.in_any_order) == (f"in {language}\n", "hello\n", True)
        assert (command.code, command.output) == ("in the shell\n", None)


@pytest.mark.parametrize("page", ["<!-- test: skip -->", "<!-- test: fails -->\nSome text."])
def test_a_comment_that_would_have_no_effect_is_refused(page: str) -> None:
    with pytest.raises(PageError):
        examples(page, "python")


@pytest.mark.parametrize(
    ("shown", "printed", "options", "expected"),
    [
        ("a b\n\nc", "a   b\nc\n", Options(), True),
        ("a", "felix: stream orders: 3 kB in 5 s so far\na", Options(), True),
        ("a", "a\nb", Options(), False),
        ("a\nb", "b\na", Options(), False),
        ("a\nb", "b\na", Options(in_any_order=True), True),
        ("a\nb", "b\na\na", Options(in_any_order=True), False),
        ("...\na ... c", "x\ny\na b c", Options(), True),
        ("a ... c", "a b\nb c", Options(), False),
        ("took 3 ms", "took 14 ms", Options(varies=[r"\d+"]), True),
        ("took 3 ms", "took no ms", Options(varies=[r"\d+"]), False),
    ],
)
def test_output_is_compared(shown: str, printed: str, options: Options, expected: bool) -> None:
    assert agrees(shown, printed, options) == expected


@pytest.mark.parametrize(
    ("page", "passed"),
    [
        ("```sh\nword=one\n```\n```sh\necho $word\n```\n```text\none\n```", 1),
        ("```sh\necho one\n```\n```text\ntwo\n```", 0),
        ("```sh\nfalse\ntrue\n```", 0),
        ("```sh\nif\n```", 0),
        ("```sh\nexit\n```", 0),
        ("```python\nraise KeyError\n```", 0),
        ("```rust\nfn main() {}\n```", 0),
        ("<!-- test: fails -->\n```sh\nfalse\n```", 1),
        ("<!-- test: fails -->\n```sh\ntrue\n```", 0),
        ("<!-- test: repeat -->\n```sh\necho $((++tries))\n```\n```text\n2\n```", 1),
    ],
)
def test_a_page_passes_only_if_it_does_what_it_shows(tmp_path: Path, page: str, passed: int) -> None:
    file = tmp_path / "page.md"
    file.write_text(page)
    assert follow(Reader([file], "python"), programs=tmp_path) == passed
