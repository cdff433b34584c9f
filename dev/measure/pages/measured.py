"""Reads what a run of dev/measure/figures has left: its result files, and the tables and charts of `felix-bench report`."""

import csv
import json
import tarfile
from dataclasses import dataclass, field
from pathlib import Path

import many_shards
from comparisons import Comparison, Line, first_of_each_origin, of_disk, of_kafka, of_line
from results import Results
from text import amount

ARCHIVE = "results.tar.gz"

Row = dict[str, str]


@dataclass(frozen=True)
class Measured:
    # What the result lines do not know, such as the versions of the other systems.
    setup: dict[str, str]
    lines: list[Line] = field(default_factory=list)
    comparisons: list[Comparison] = field(default_factory=list)
    kafka: Results | None = None
    # The comparison with Kafka that has many shards.
    wide: Results | None = None
    targets: Results | None = None
    # By the names of their files, without the ending.
    tables: dict[str, list[Row]] = field(default_factory=dict)
    charts: set[str] = field(default_factory=set)

    def of_kind(self, kind: str) -> list[Line]:
        return [line for line in self.lines if line.get("kind") == kind]

    def comparison(self, name: str) -> Comparison | None:
        """The main figure of that name. How evenly workers share, in records, is a second one."""
        return next((one for one in self.comparisons if one.name == name and one.unit != "records"), None)

    def chart(self, name: str, title: str) -> str:
        return f"![{title}](figures/{name}.svg)" if name in self.charts else ""


def cell(row: Row, column: str) -> str:
    """A median of a CSV file."""
    return amount(float(row[column]), row.get(f"{column} unit", "")) if row.get(column) else "–"


def read(folder: Path) -> Measured:
    with tarfile.open(folder / ARCHIVE) as archive:
        files = {member.name: file.read().decode() for member in archive if (file := archive.extractfile(member))}
    lines: list[Line] = []
    comparisons = []
    for name, content in sorted(files.items()):
        path = Path(name)
        if path.suffix in (".jsonl", ".failed"):
            parsed = [json.loads(line) for line in content.splitlines()]
            if not name.startswith("disk-"):
                lines += parsed
            elif path.suffix == ".jsonl":
                comparisons.append(of_disk(path.stem, parsed))
    firsts = first_of_each_origin(lines)
    comparisons += [of_line(line, firsts[0]) for line in lines if line["kind"] == "comparison" and line["measured"]]
    names = ("kafka.json", "wide.json", "targets.json")
    kafka, wide, targets = (Results.from_json(files[name]) if name in files else None for name in names)
    comparisons += of_kafka(kafka) if kafka else []
    comparisons += many_shards.comparisons(wide) if wide else []
    return Measured(
        setup=dict(line.split("=", 1) for line in files["setup"].splitlines()),
        lines=lines,
        comparisons=comparisons,
        kafka=kafka,
        wide=wide,
        targets=targets,
        tables={path.stem: list(csv.DictReader(path.read_text("utf-8").splitlines())) for path in folder.glob("*.csv")},
        charts={path.stem for path in folder.glob("*.svg")},
    )
