"""Tables and lists as Markdown, for the reports of a comparison and for the pages of figures. Pure."""

from collections.abc import Iterable, Sequence


def markdown_table(header: Sequence[str], is_number: Iterable[bool], rows: Iterable[Sequence[str]]) -> str:
    """Columns of numbers are aligned to the right."""
    names, *lines = (f"| {' | '.join(cells)} |" for cells in [header, *rows])
    alignment = "|".join("--:" if right else "---" for right in is_number)
    return "\n".join([names, f"|{alignment}|", *lines])


def bullets(items: Iterable[str]) -> str:
    return "\n".join(f"- {item}" for item in items if item)
