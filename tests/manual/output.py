"""Compares what an example has printed with what its page shows."""

import re

from pages import Options

ANYTHING = "..."
# What bash says when it notices that a process in the background was killed.
JOB_NOTICE = re.compile(r".*line \d+: +\d+ (Killed|Terminated)\b.*")
# What a backup or a restore says every few seconds, and so only on a slow machine.
PROGRESS = re.compile(r"felix: .* in \d+ s so far")


def agrees(shown: str, printed: str, options: Options) -> bool:
    shown_lines = comparable_lines(shown, options)
    printed_lines = comparable_lines(printed, options)
    pattern = "".join(line_pattern(line) for line in shown_lines)
    return re.fullmatch(pattern, "".join(f"{line}\n" for line in printed_lines)) is not None


def comparable_lines(text: str, options: Options) -> list[str]:
    lines = []
    for line in text.splitlines():
        if JOB_NOTICE.fullmatch(line) or PROGRESS.fullmatch(line):
            continue
        for pattern in options.varies:
            line = re.sub(pattern, "<varies>", line)
        if line.strip():
            lines.append(" ".join(line.split()))
    return sorted(lines) if options.in_any_order else lines


def line_pattern(line: str) -> str:
    if line == ANYTHING:
        return r"(?:.*\n)*"
    return ".*".join(re.escape(part) for part in line.split(ANYTHING)) + r"\n"
