"""Numbers, lists and tables as Markdown. A number has three significant digits, as in the charts. Pure."""

import re
from collections.abc import Iterable, Sequence

from results import Spread
from tables import markdown_table

NO_BREAK = "\N{NO-BREAK SPACE}"


def digits(value: float) -> str:
    if value >= 999.5:
        return f"{float(f'{value:.3g}'):,.0f}"
    return f"{value:.0f}" if value >= 99.95 else f"{value:.1f}" if value >= 9.995 else f"{value:.2f}"


def scaled(value: float, units: Sequence[str]) -> str:
    """Each unit is 1,000 times the one before."""
    if value >= 999.5 and len(units) > 1:
        return scaled(value / 1000, units[1:])
    return f"{digits(value)} {units[0]}"


def amount(value: float, unit: str) -> str:
    """The units are those of the CSV files. A share has none."""
    match unit:
        case "ns":
            return scaled(value, ("ns", "µs", "ms", "s"))
        case "B/s":
            return scaled(value, ("B/s", "kB/s", "MB/s", "GB/s"))
        case "1/s":
            return f"{digits(value / 1e6)} million/s" if value >= 999_500 else f"{digits(value)}/s"
        case "":
            return f"{100 * value:.1f} %"
        case _:
            return f"{digits(value)} {unit}"


def size(count: int) -> str:
    for unit, name in ((1 << 20, "MiB"), (1 << 10, "KiB")):
        if count >= unit and count % unit == 0:
            return f"{count // unit} {name}"
    return f"{count:,} B"


def ratio_text(ratio: Spread) -> str:
    return f"{digits(ratio.median)} ({digits(ratio.lowest)}–{digits(ratio.highest)})"


def factor(ratio: float) -> str:
    """Two significant digits, for a sentence."""
    return f"{ratio:.0f}" if ratio >= 9.95 else f"{ratio:.1f}" if ratio >= 0.995 else f"{ratio:.2f}"


def span(values: Iterable[float]) -> str:
    """Such as `6`, or `0.5 to 1.5`."""
    distinct = sorted({round(value, 1) for value in values})
    return " to ".join(f"{value:,g}" for value in distinct[:1] + distinct[1:][-1:])


def listed(names: Sequence[str]) -> str:
    return " and ".join(filter(None, [", ".join(names[:-1]), names[-1]]))


def capitalized(words: str) -> str:
    return words if words.startswith("libzmq") else words[:1].upper() + words[1:]


def quoted(message: str) -> str:
    """A program's message, which must not become markup."""
    return "`" + re.sub(r"[\s`|]+", " ", message).strip()[:300] + "`"


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A name that ends with a colon heads numbers. They are aligned to the right, and never wrapped. No rows give no table."""
    numeric = [name.endswith(":") for name in header]
    lines = [
        [cell.replace(" ", NO_BREAK) if is_number else cell for cell, is_number in zip(row, numeric, strict=True)] for row in rows
    ]
    return markdown_table([name.removesuffix(":") for name in header], numeric, lines) if lines else ""


def paragraphs(*parts: str) -> str:
    """Puts each paragraph on one line, wherever the source has broken it."""
    text = "\n\n".join(part.strip() for part in parts if part.strip())
    return re.sub(r"(?<!\n)\n(?![\n|]|- )", " ", text)
