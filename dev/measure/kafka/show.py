"""Prints a file of results as Markdown, and fails if they must not be published. The script `compare` starts it."""

import sys
from pathlib import Path

import markdown
from results import Results


def main(arguments: list[str]) -> int:
    if len(arguments) != 2:
        sys.exit(f"compare: {arguments[0]} takes one file of results")
    flag, path = arguments
    try:
        results = Results.from_json(Path(path).read_text())
    except (OSError, ValueError, KeyError, TypeError) as error:
        sys.exit(f"compare: {flag} needs a file that --results has written, and {path} is none: {error}")
    print(markdown.report(results), end="")
    return 1 if results.refusals() else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
