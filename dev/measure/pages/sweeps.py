"""The page of the nine sweeps. Pure."""

from dataclasses import dataclass

from measured import Measured, Row, cell
from method import NOT_MEASURED, SAME_MACHINE, trials
from text import bullets, capitalized, factor, listed, paragraphs, size, span, table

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
    # The columns that are shown, each with its name in a sentence. The first is that of the chart.
    figures: dict[str, str]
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
    "rate", "The knee", "p99", "Offered records/s", "{} records a second", {"p99": "latency at p99"},
    """One publisher sends records of 256 B at a fixed rate to 500 subscribers. The *knee* is the rate at which a system stops
keeping up. Above it, records are late but not lost. Latency counts from the time at which a record should have been sent.""",
)  # fmt: skip
REQUESTS = Sweep(
    "requests", "Requests and replies", "records-s", "Clients", "{} clients",
    {"Records/s": "rate of replies", "p50": "median round trip"},
    "Each client sends a request of 64 B to one responder, and waits for the reply before it sends the next.",
)  # fmt: skip
OUTSTANDING = Sweep(
    "outstanding", "Publishes in flight", "ack-p50", "Publishes in flight", "{} in flight", {"Ack p50": "median time to the ack"},
    """One publisher keeps a fixed number of records of 256 B in flight, on a stream of each class. *Little's law* says that
the mean time to an acknowledgement is that number divided by the acknowledgements a second. So more publishes in flight
raise the rate until something is saturated, and from there on they only raise the latency.""",
)  # fmt: skip
SHAPES = Sweep(
    "shapes", "Classes, sizes and batches", "throughput", "Record size", "records of {}", {"Throughput": "throughput"},
    """One publisher sends at full speed to one subscriber, on a stream of each class. It publishes single records or
batches, and does not wait for each acknowledgement. *The disk alone* is a program that only appends and syncs as many bytes
as Felix may have in flight. [Felix and the disk](figures-disk.md) compares with `fio`.""",
)  # fmt: skip
WITH_PEERS = (
    Sweep(
        "payload", "Record size", "throughput", "Record size", "records of {}",
        {"Throughput": "throughput", "Records/s": "rate of deliveries"},
        "One publisher sends at full speed to 8 subscribers. The rates are sums over the subscribers.",
    ),
    REQUESTS,
    Sweep(
        "publishers", "Several publishers", "throughput", "Publishers", "{} publishers", {"Throughput": "throughput"},
        """Each publisher has its own stream and 8 subscribers, and sends records of 64 KiB at full speed. The rates are sums.
With one publisher, this is the same workload as 64 KiB in [Record size](#record-size). The difference between the two shows
how much such short trials vary.""",
    ),
    Sweep(
        "fan-in", "Fan-in", "records-s", "Publishers", "{} publishers", {"Records/s": "rate of deliveries"},
        "All publishers send records of 256 B at full speed to the same subscriber.",
    ),
    Sweep(
        "topics", "Topics", "p99", "Topics", "{} topics", {"p99": "latency at p99", "p50": "median latency"},
        """One publisher spreads 5,000 records of 256 B a second over the topics. Each of 100 subscribers reads one topic,
so more topics mean fewer deliveries. In Felix, a topic is [a key](keys.md).""",
    ),
    Sweep(
        "work", "Work queue", "records-s", "Workers", "{} workers",
        {"Records/s": "rate of deliveries", "Deviation of shares": "unevenness"},
        """One publisher sends records of 256 B at full speed, and each goes to one worker. Only the workers of Felix and
JetStream acknowledge their records. The *unevenness* is the standard deviation of the workers' shares, divided by their
mean.""",
    ),
)  # fmt: skip


def page(measured: Measured) -> str:
    return paragraphs(
        "# Sweeps",
        """This page shows how Felix behaves as one thing changes, such as the size of the records or the number of clients.
Each such series of measurements is a *sweep*. Most sweeps have NATS and libzmq, the library of ZeroMQ, beside Felix.""",
        method(measured),
        section(measured, RATE, knee(measured)),
        *(section(measured, sweep, beside_peers(measured, sweep)) for sweep in WITH_PEERS),
        section(measured, OUTSTANDING, littles_law(measured)),
        section(measured, SHAPES, figure_table(SHAPES, SHAPES.rows(measured), "Throughput")),
    )


def method(measured: Measured) -> str:
    lines = measured.of_kind("sweep")
    if not lines:
        return ""
    most = {line["sweep"]: line["trial"] for line in sorted(lines, key=lambda line: line["trial"])}
    return paragraphs(
        f"""{SAME_MACHINE}, and talk over loopback with its MTU of 65,536 bytes. Felix uses UDP, and a memory stream unless
another class is named. At each point the systems take turns, with the same load and the same checks. **A figure is the
median of {span(most.values())} trials of {span(line["seconds"] for line in lines)} s**, so small differences may be chance.
The band around a line is the range of the trials. [Benchmark](benchmark.md#sweeps) says how to repeat a sweep.""",
        trials(lines),
        "The systems do not do the same work:",
        bullets(
            [
                "**Felix** encrypts, and acknowledges every record.",
                f"**Core NATS** {measured.setup['nats']} has TLS here, and acknowledges nothing. With TLS it is "
                "[slow for small records](measurements.md#nats-at-its-best), which favours Felix at 256 B and below.",
                "**libzmq** has no broker, no encryption and no acknowledgements. *IPC* means Unix sockets.",
                "**Channels** pass records between the tasks of one process. They show what the benchmark itself can do, and are "
                "left out of the charts.",
            ]
        ),
    )


def section(measured: Measured, sweep: Sweep, figures: str) -> str:
    if not sweep.rows(measured):
        return paragraphs(f"## {sweep.title}", NOT_MEASURED)
    return paragraphs(
        f"## {sweep.title}",
        sweep.workload,
        measured.chart(f"sweep-{sweep.name}-{sweep.chart}", f"{sweep.title}: {next(iter(sweep.figures.values()))}"),
        figures,
        f"[sweep-{sweep.name}.csv](figures/sweep-{sweep.name}.csv) has all figures of this sweep, with their ranges.",
    )


def name_of(row: Row) -> str:
    system, comma, series = row["System"].partition(",")
    return NAMES.get(system, system) + comma + series


def curves(rows: list[Row]) -> dict[str, list[Row]]:
    return {name_of(row): [other for other in rows if other["System"] == row["System"]] for row in rows}


def marked(row: Row, column: str) -> str:
    verdict = row["Result"].partition(":")[0]
    marks = [word for word in ("failed", "invalid", "backlog") if word in verdict]
    return cell(row, column) + (f" ({verdict})" if marks else "")


def figure_table(sweep: Sweep, rows: list[Row], column: str) -> str:
    points = {row[sweep.varied]: row for row in rows}

    def cells(curve: list[Row]) -> list[str]:
        own = {row[sweep.varied]: marked(row, column) for row in curve}
        return [own.get(value, "–") for value in points]

    header = [capitalized(sweep.figures[column]), *(sweep.at([row]).removeprefix("records of ") + ":" for row in points.values())]
    return table(header, ([capitalized(name), *cells(curve)] for name, curve in curves(rows).items()))


def beside_felix(measured: Measured, sweep: Sweep) -> dict[str, list[Row]]:
    """For each other system, the points at which both it and Felix have a figure."""
    column = next(iter(sweep.figures))
    systems = curves([row for row in sweep.rows(measured) if row.get(column) and row["System"] != "channels"])
    of_felix = {row[sweep.varied] for row in systems.pop(FELIX, [])}
    return {name: [row for row in curve if row[sweep.varied] in of_felix] for name, curve in systems.items()}


def ahead_of_felix(measured: Measured, sweep: Sweep) -> dict[str, list[Row]]:
    """For each other system that can be compared, the points at which its median is better."""
    column = next(iter(sweep.figures))
    felix = {row[sweep.varied]: row.get(column, "") for row in sweep.rows(measured) if row["System"] == FELIX}

    def is_better(row: Row) -> bool:
        own, of_felix = float(row[column]), float(felix[row[sweep.varied]])
        return own < of_felix if row[f"{column} unit"] == "ns" else own > of_felix

    return {name: list(filter(is_better, curve)) for name, curve in beside_felix(measured, sweep).items() if curve}


def lead_sentence(sweep: Sweep, name: str, points: list[Row]) -> str:
    figure = next(iter(sweep.figures.values()))
    better = "lower" if "latency" in figure else "higher"
    if not points:
        return f"Felix has a {better} {figure} than {name} wherever both have a figure."
    return f"{capitalized(name)} has a {better} {figure} than Felix with {sweep.at(points)}."


def beside_peers(measured: Measured, sweep: Sweep) -> str:
    return paragraphs(
        " ".join(lead_sentence(sweep, name, points) for name, points in ahead_of_felix(measured, sweep).items()),
        *(figure_table(sweep, sweep.rows(measured), column) for column in sweep.figures),
    )


def knees(measured: Measured) -> str:
    rows = [row for row in measured.tables.get("knee", []) if row["System"] != "channels"]
    return " ".join(f"The knee of {name_of(row)} is {row['Knee']}." for row in rows)


def knee(measured: Measured) -> str:
    def cells(row: Row) -> list[str]:
        points = [point for point in RATE.rows(measured) if point["System"] == row["System"] and point.get("Records/s")]
        fastest = max(points, key=lambda point: float(point["Records/s"]), default={})
        return [capitalized(name_of(row)), row["Knee"], cell(row, "Deliveries"), cell(row, "p99"), cell(fastest, "Records/s")]

    return paragraphs(
        knees(measured),
        """A system keeps up if most trials have no [backlog](benchmark.md#at-a-fixed-rate), and at least 97 % of the
deliveries arrive within the run. Deliveries and latency are those at the highest rate at which it did. Above the knee, a
system may still deliver more, so the last column has the most that it delivered at any rate. A trial does not count if
the benchmark itself has sent late. That widens the range of the knee, and makes the system's deliveries look too low.""",
        table(
            ["System", "Knee", "Deliveries:", "Latency at p99:", "Most deliveries:"],
            map(cells, measured.tables.get("knee", [])),
        ),
        "[knee.csv](figures/knee.csv) has these figures with their ranges.",
    )


def littles_law(measured: Measured) -> str:
    rows, law = OUTSTANDING.rows(measured), "Little's law"
    ratios = [float(row["Ack p50"]) / float(row[law]) for row in rows if row.get(law)]
    if not ratios:
        return ""
    return paragraphs(
        f"The measured median is {factor(min(ratios))} to {factor(max(ratios))} times the mean that the law gives.",
        table(
            ["Class", "In flight:", "Acknowledgements:", "Mean by Little's law:", "Measured median:", "p99:"],
            (
                [row["System"].removeprefix(f"{FELIX}, "), OUTSTANDING.value(row), marked(row, "Records/s")]
                + [cell(row, column) for column in (law, "Ack p50", "Ack p99")]
                for row in rows
            ),
        ),
    )
