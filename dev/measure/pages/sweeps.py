"""The section with the nine sweeps. Pure."""

from dataclasses import dataclass

from measured import Measured, Row
from method import NOT_MEASURED, trials
from tables import bullets
from text import capitalized, listed, paragraphs, size, span

FELIX = "Felix"
LIBZMQ_TCP = "libzmq over TCP"
NAMES = {"libzmq tcp": LIBZMQ_TCP, "libzmq ipc": "libzmq over IPC", "disk": "the disk alone"}


@dataclass(frozen=True)
class Sweep:
    name: str
    title: str
    chart: str
    # The column of what varies, and the words for its values.
    varied: str
    values: str
    # The column that the chart shows, and its name in a sentence.
    column: str
    figure: str
    workload: str

    def rows(self, measured: Measured) -> list[Row]:
        return measured.tables.get(f"sweep-{self.name}", [])

    def value(self, row: Row) -> str:
        value = int(row[self.varied])
        return size(value) if self.varied == "Record size" else f"{value:,}"

    def at(self, rows: list[Row]) -> str:
        """Such as `1 and 20 clients`."""
        words = self.values.format(listed([self.value(row) for row in rows]))
        return words.removesuffix("s") if [row[self.varied] for row in rows] == ["1"] else words


RATE = Sweep(
    "rate", "The knee", "p99", "Offered records/s", "{} records a second", "p99", "latency at p99",
    """One publisher sends records of 256 B at a fixed rate to 500 subscribers. The *knee* is the rate at which a system stops
keeping up. Above it, records are late but not lost. Latency counts from the time at which a record should have been sent.""",
)  # fmt: skip
REQUESTS = Sweep(
    "requests", "Requests and replies", "records-s", "Clients", "{} clients",
    "Records/s", "rate of replies",
    "Each client sends a request of 64 B to one responder, and waits for the reply before it sends the next.",
)  # fmt: skip
OUTSTANDING = Sweep(
    "outstanding", "Publishes in flight", "ack-p50", "Publishes in flight", "{} in flight", "Ack p50", "median time to the ack",
    """One publisher keeps a fixed number of records of 256 B in flight, on a stream of each class. More publishes in flight
raise the rate until something is saturated, and from there on they only raise the latency.""",
)  # fmt: skip
SHAPES = Sweep(
    "shapes", "Classes, sizes and batches", "throughput", "Record size", "records of {}", "Throughput", "throughput",
    """One publisher sends at full speed to one subscriber, on a stream of each class. It publishes single records or
batches, and does not wait for each acknowledgement. *The disk alone* is a program that only appends and syncs as many bytes
as Felix may have in flight.""",
)  # fmt: skip
WITH_PEERS = (
    Sweep(
        "payload", "Record size", "throughput", "Record size", "records of {}",
        "Throughput", "throughput",
        "One publisher sends at full speed to 8 subscribers. The rates are sums over the subscribers.",
    ),
    REQUESTS,
    Sweep(
        "publishers", "Several publishers", "throughput", "Publishers", "{} publishers", "Throughput", "throughput",
        """Each publisher has its own stream and 8 subscribers, and sends records of 64 KiB at full speed.
The rates are sums.""",
    ),
    Sweep(
        "fan-in", "Fan-in", "records-s", "Publishers", "{} publishers", "Records/s", "rate of deliveries",
        "All publishers send records of 256 B at full speed to the same subscriber.",
    ),
    Sweep(
        "topics", "Topics", "p99", "Topics", "{} topics", "p99", "latency at p99",
        """One publisher spreads 5,000 records of 256 B a second over the topics. Each of 100 subscribers reads one topic,
so more topics mean fewer deliveries. In Felix, a topic is [a key](subscribe.md#filter-by-key).""",
    ),
    Sweep(
        "work", "Work queue", "records-s", "Workers", "{} workers",
        "Records/s", "rate of deliveries",
        """One publisher sends records of 256 B at full speed, and each goes to one worker. Only the workers of Felix and
JetStream acknowledge their records.""",
    ),
)  # fmt: skip


def section(measured: Measured) -> str:
    return paragraphs(
        "## Sweeps",
        """A *sweep* shows how Felix behaves as one thing changes, such as the size of the records or the number of clients.
Most sweeps have NATS and libzmq, the library of ZeroMQ, beside Felix.""",
        method(measured),
        subsection(measured, RATE, knees(measured)),
        *(subsection(measured, sweep, beside_peers(measured, sweep)) for sweep in WITH_PEERS),
        subsection(measured, OUTSTANDING, ""),
        subsection(measured, SHAPES, ""),
    )


def method(measured: Measured) -> str:
    lines = measured.of_kind("sweep")
    if not lines:
        return ""
    most = {line["sweep"]: line["trial"] for line in sorted(lines, key=lambda line: line["trial"])}
    return paragraphs(
        f"""Packets have loopback's MTU of 65,536 bytes. Felix uses UDP, and a memory stream unless
another class is named. At each point the systems take turns, with the same load and the same checks. **A figure is the
median of {span(most.values())} trials of {span(line["seconds"] for line in lines)} s**, so small differences may be chance.
The band around a line is the range of the trials.""",
        trials(lines),
        "The systems do not do the same work:",
        bullets(
            [
                "**Felix** encrypts, and acknowledges every record.",
                f"**Core NATS** {measured.setup['nats']} has TLS here, and acknowledges nothing. With TLS it is "
                "[slow for small records](measurements.md#nats-at-its-best), which favours Felix at 256 B and below.",
                "**libzmq** has no broker, no encryption and no acknowledgements. *IPC* means Unix sockets.",
            ]
        ),
    )


def subsection(measured: Measured, sweep: Sweep, finding: str) -> str:
    if not sweep.rows(measured):
        return paragraphs(f"### {sweep.title}", NOT_MEASURED)
    return paragraphs(
        f"### {sweep.title}",
        sweep.workload,
        measured.chart(f"sweep-{sweep.name}-{sweep.chart}", f"{sweep.title}: {sweep.figure}"),
        f"{finding} See [sweep-{sweep.name}.csv](figures/sweep-{sweep.name}.csv).",
    )


def name_of(row: Row) -> str:
    system, comma, series = row["System"].partition(",")
    return NAMES.get(system, system) + comma + series


def curves(rows: list[Row]) -> dict[str, list[Row]]:
    return {name_of(row): [other for other in rows if other["System"] == row["System"]] for row in rows}


def beside_felix(measured: Measured, sweep: Sweep) -> dict[str, list[Row]]:
    """For each other system, the points at which both it and Felix have a figure."""
    column = sweep.column
    systems = curves([row for row in sweep.rows(measured) if row.get(column) and row["System"] != "channels"])
    of_felix = {row[sweep.varied] for row in systems.pop(FELIX, [])}
    return {name: [row for row in curve if row[sweep.varied] in of_felix] for name, curve in systems.items()}


def ahead_of_felix(measured: Measured, sweep: Sweep) -> dict[str, list[Row]]:
    """For each other system that can be compared, the points at which its median is better."""
    column = sweep.column
    felix = {row[sweep.varied]: row.get(column, "") for row in sweep.rows(measured) if row["System"] == FELIX}

    def is_better(row: Row) -> bool:
        own, of_felix = float(row[column]), float(felix[row[sweep.varied]])
        return own < of_felix if row[f"{column} unit"] == "ns" else own > of_felix

    return {name: list(filter(is_better, curve)) for name, curve in beside_felix(measured, sweep).items() if curve}


def lead_sentence(sweep: Sweep, name: str, points: list[Row]) -> str:
    figure = sweep.figure
    better = "lower" if "latency" in figure else "higher"
    return f"{capitalized(name)} has a {better} {figure} than Felix with {sweep.at(points)}."


def beside_peers(measured: Measured, sweep: Sweep) -> str:
    leads = ahead_of_felix(measured, sweep)
    beaten = [name for name, points in leads.items() if not points]
    sentences = [f"Felix is ahead of {listed(beaten)} at each point."] if beaten else []
    return " ".join(sentences + [lead_sentence(sweep, name, points) for name, points in leads.items() if points])


def knees(measured: Measured) -> str:
    rows = [row for row in measured.tables.get("knee", []) if row["System"] != "channels"]
    found = " ".join(f"The knee of {name_of(row)} is {row['Knee']}." for row in rows)
    return f"""{found} [knee.csv](figures/knee.csv) has the deliveries and the latency at each knee.
If the benchmark itself sent late in all trials at a rate, that file and the chart have no figure for this rate."""
