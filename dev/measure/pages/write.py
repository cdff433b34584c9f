"""Writes the pages of figures, and the figures that other pages repeat. dev/measure/figures starts it."""

import shutil
import sys
from itertools import pairwise
from pathlib import Path

import disk
import excerpts
import matrix
import overview
import sweeps
from measured import Measured, read

PAGES = {"figures": overview.page, "figures-matrix": matrix.page, "figures-sweeps": sweeps.page, "figures-disk": disk.page}
HEADER = "<!-- dev/measure/figures writes this page and its charts. Change dev/measure/pages instead. -->"


def documents(measured: Measured, checkout: Path) -> dict[Path, str]:
    """The new text of each file."""
    texts = {checkout / f"docs/src/{name}.md": f"{HEADER}\n{page(measured)}\n" for name, page in PAGES.items()}
    contents = checkout / "docs/src/SUMMARY.md"
    texts[contents] = with_entries(contents.read_text("utf-8"), texts)
    for file, of_file in excerpts.of_files(measured).items():
        text = (checkout / file).read_text("utf-8")
        for name, excerpt in of_file.items():
            try:
                text = excerpts.replaced(text, name, excerpt)
            except ValueError as error:
                sys.exit(f"{file} cannot take its figures: {error}")
        texts[checkout / file] = text
    return texts


def with_entries(contents: str, pages: dict[Path, str]) -> str:
    """Enters each page that the book's table of contents lacks after the page before it."""
    for before, page in pairwise(pages):
        if f"({page.name})" not in contents:
            title = pages[page].splitlines()[1].removeprefix("# ")
            contents = contents.replace(f"({before.name})\n", f"({before.name})\n- [{title}]({page.name})\n")
    return contents


def main(report: Path, checkout: Path) -> None:
    texts = documents(read(report), checkout)
    folder = checkout / "docs/src/figures"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    for file in report.iterdir():
        if any(f"(figures/{file.name})" in text for text in texts.values()):
            shutil.copy(file, folder)
    for path, text in texts.items():
        path.write_text(text, "utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
