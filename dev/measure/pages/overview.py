"""The page of figures: the machine, a summary, where others win, all comparisons, and the other modules' sections. Pure."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

import compressed
import many_shards
import matrix
import sweeps
from comparisons import Comparison, has_busy_warning
from measured import ARCHIVE, Measured
from method import LATER, NOT_MEASURED, machine, other_release_of_wide
from plan import BROKERS, FORMS
from results import Figure, Results, Spread, brokers_text
from tables import bullets
from text import amount, capitalized, digits, factor, listed, paragraphs, quoted, ratio_text, span, table

AUTO = "layout2/1to1-1024/nats/auto"
UDP = "layout2/1to1-1024/nats"
TCP = "layout2/1to1-1024/nats/tcp"
KAFKA_UDP = "kafka/synced/3/udp"
KAFKA_TCP = "kafka/synced/3/tcp"
ONE_KAFKA_UDP = "kafka/synced/1/udp"

DISTURBED = "†"
WIDE_TITLE = "Many shards and a backlog"

# The comparisons in which both sides encrypt, and in which both sync or neither does.
SUMMARY = {
    AUTO: "in memory, records of 1 KiB, with `auto` (the default)",
    "durable/jetstream/batches": "on one disk, records of 4 KiB, over UDP",
    ONE_KAFKA_UDP: "on one disk, records of 1 KiB, over UDP",
    "quorum/jetstream/batches": "three replicas, records of 4 KiB, over UDP",
    KAFKA_UDP: "three replicas, records of 1 KiB, over UDP",
    "patterns/work/8": "work queue in memory, 8 workers, records of 256 B, over UDP",
}

# The title of each section, the name of its CSV file, and how its sides differ.
SECTIONS = {
    "memory": (
        "Memory streams",
        "felix-and-nats",
        """Felix always encrypts, and acknowledges every record. Core NATS acknowledges nothing, and encrypts only in the
rows that say so. *Packed* means that the program itself puts 64 records into one NATS message, and splits them again.""",
    ),
    "durable": (
        "Durable streams",
        "durable-streams",
        "Felix and JetStream both encrypt, and sync before each acknowledgement. The rates count records.",
    ),
    "quorum": (
        "Quorum streams",
        "quorum-streams",
        "Each side has three replicas, which encrypt and sync. They share one disk, so they write each record to it three times.",
    ),
    "weaker-promise": (
        "Where NATS guarantees less",
        "where-nats-promises-less",
        """By default, JetStream acknowledges first and syncs every two minutes, while Felix waits for the disk. A stream with a
sync interval has [other figures](measurements.md#further-workloads).""",
    ),
    "patterns": (
        "Work queues and requests",
        "groups-keys-and-requests",
        """All is in memory. The workers of both sides acknowledge each record. Felix's client sends these acknowledgements
together, and JetStream gets a message for each.""",
    ),
    "transports": (
        "UDP and TCP",
        "udp-and-tcp",
        """A program between clients and broker drops or delays IP packets, which also limits the throughput. QUIC and TCP
both use the congestion control Cubic.""",
    ),
    "cluster": (
        "Three brokers against one",
        "three-brokers-against-one",
        "Both sides are Felix. The three brokers share the same cores, so they can gain only where one broker leaves some idle.",
    ),
}

# The other figures are rates whose workload says what they count.
NAMED_FIGURES = ("ns", "s/GB", "records")

RATE_AND_SIZE: tuple[Figure, ...] = ("megabytes_per_second", "stored_percent")


def summary(measured: Measured) -> list[Comparison]:
    return [replace(one, workload=workload) for name, workload in SUMMARY.items() if (one := measured.comparison(name))]


def page(measured: Measured) -> str:
    return paragraphs(
        "# Figures",
        """This page compares the speed of Felix with that of NATS and Kafka. Most readers need only the [summary](#summary) and
[where others win](#where-others-win). [The method](measurements.md) has a page of its own.""",
        "## The machine",
        machine(measured),
        origin(measured),
        "## Summary",
        """Here both sides encrypt, and neither compresses. Where Felix syncs to the disk before it acknowledges, the other side
does too. Beside NATS, which gets a message for each record, Felix publishes batches of 64 records. Beside Kafka, its batches
have about 1 MiB. The other side is measured with several settings, and its best result counts.""",
        """Two more things favour Felix. With three brokers, Kafka waits for three replicas and Felix for two. And the compiler
optimises Felix's broker with a profile of this benchmark, as it does for a release.""",
        comparison_table(summary(measured)) or NOT_MEASURED,
        how_to_read(measured),
        disturbed(measured.comparisons),
        wide(measured),
        "## Where others win",
        defeats(measured),
        *(section(measured, name) for name in SECTIONS),
        "## Kafka",
        kafka(measured),
        compression(measured),
        matrix.section(measured),
        sweeps.section(measured),
    )


def label(one: Comparison) -> str:
    return f"{one.figure}: {one.workload}" if one.unit in NAMED_FIGURES else one.workload


def mark(one: Comparison) -> str:
    return (f" {DISTURBED}" if one.is_disturbed else "") + (f" {LATER}" if one.is_later else "")


def disturbed(comparisons: Iterable[Comparison]) -> str:
    if not any(one.is_disturbed for one in comparisons):
        return ""
    return f"""{DISTURBED} In at least one run of this comparison, other programs or other virtual machines took more than a
quarter of the processors."""


def comparison_table(comparisons: Iterable[Comparison]) -> str:
    def row(one: Comparison) -> list[str]:
        verdict = "**worse**" if one.verdict() == "worse" else one.verdict()
        ratio = ratio_text(one.ratio).replace(" ", f", {verdict}<br>") + mark(one)
        return [label(one), amount(one.felix, one.unit), f"{amount(one.other, one.unit)}<br>{one.against}", ratio]

    return table(["Workload", "Felix:", "Other side", "Ratio:"], map(row, comparisons))


def how_to_read(measured: Measured) -> str:
    pairs = [line["measured"]["pairs"] for line in measured.of_kind("comparison") if line["measured"]]
    if not pairs:
        return ""
    loss_seconds = measured.setup.get("loss_seconds", measured.setup["seconds"])
    return f"""A rate such as 1,000/s counts records. The two sides take turns, and each *pair* of runs gives a ratio: Felix
divided by the other side. The tables have the median of these ratios, so it can differ from the quotient of the two figures.
**The runs are short: a ratio comes from {span(pairs)} pairs of {measured.setup["seconds"]} s**, or of {loss_seconds} s where
packets are lost. Its 95 % confidence interval is in brackets. Beside [Kafka](#kafka), the runs are longer, and the brackets
hold the range of the pairs. If the brackets include 1, it is *unclear* which side is better."""


def link(title: str) -> str:
    return f"[{title}](#{title.lower().replace(' ', '-')})"


def lost_table(measured: Measured) -> str:
    """One row for each opponent in each section. The sections have the comparisons themselves."""
    titles = {name: title for name, (title, _, _) in SECTIONS.items()} | {"kafka": "Kafka", many_shards.SECTION: WIDE_TITLE}
    opponents: dict[tuple[str, str], list[Comparison]] = {}
    for one in measured.comparisons:
        if one.is_with_another_broker():
            opponents.setdefault((one.section, one.against), []).append(one)
    rows = []
    for (name, against), compared in opponents.items():
        if lost := [one for one in compared if one.advantage() < 1]:
            worst = min(lost, key=Comparison.advantage)
            unclear = " (unclear)" if worst.verdict() == "unclear" else ""
            lead = f"{factor(1 / worst.advantage())} times{unclear}: {label(worst)}"
            rows.append([capitalized(against), link(titles[name]), f"{len(lost)} of {len(compared)}", lead])
    return table(["Other side", "Section", "Ahead in:", "Its largest lead"], rows)


def defeats(measured: Measured) -> str:
    lost = lost_table(measured)
    of_nats = [
        f"{link(sweep.title)}: {sweeps.lead_sentence(sweep, name, points)}"
        for sweep in sweeps.WITH_PEERS
        for name, points in sweeps.ahead_of_felix(measured, sweep).items()
        if points and "libzmq" not in name
    ]
    counted = """This table counts the comparisons of this page whose median is on the side of NATS or Kafka. It includes the
unclear ones."""
    return paragraphs(
        paragraphs(counted, lost) if lost else "No comparison of this page has its median on the side of NATS or Kafka.",
        paragraphs("NATS with TLS is also ahead in these sweeps:", bullets(of_nats)) if of_nats else "",
        libzmq(measured),
        """Others also win some of the further measurements: with [requests, many publishers and
overload](measurements.md#further-workloads), [between pods](measurements.md#between-pods), and at the
[first `get` after a restart](measurements.md#conditional-writes).""",
    )


def libzmq(measured: Measured) -> str:
    ahead, compared = 0, 0
    for sweep in sweeps.WITH_PEERS:
        ahead += len(sweeps.ahead_of_felix(measured, sweep).get(sweeps.LIBZMQ_TCP, []))
        compared += len(sweeps.beside_felix(measured, sweep).get(sweeps.LIBZMQ_TCP, []))
    if not compared:
        return ""
    return f"""libzmq has no broker and does not encrypt. Over TCP, it is ahead of Felix at {ahead} of {compared} points of the
[sweeps](#sweeps)."""


def section(measured: Measured, name: str) -> str:
    title, file, differences = SECTIONS[name]
    lines = [line for line in measured.of_kind("comparison") if line["section"] == name]
    # Other pages link to the first.
    if not lines and name != "memory":
        return ""
    # How evenly workers share is no ratio between two systems. The sweep of the work queue shows it.
    compared = [one for one in measured.comparisons if one.section == name and one.unit != "records"]
    compared.sort(key=lambda one: not one.is_rate())
    failed = sorted({f"`{line['name']}`" for line in lines if line["failure"]})
    warned = sum(bool(line["warnings"]) for line in lines)
    return paragraphs(
        f"## {title}",
        differences,
        measured.chart(f"comparison-{file}-rates", f"{title}: Felix divided by the other side") if name == "memory" else "",
        comparison_table(compared) or NOT_MEASURED,
        f"**A run has failed** in {listed(failed)}, so those figures are missing." if failed else "",
        f"[comparison-{file}.csv](figures/comparison-{file}.csv) has the details"
        + (f", and a warning for {warned} of these comparisons." if warned else ".")
        if lines
        else "",
    )


def kafka(measured: Measured) -> str:
    results = measured.kafka
    if not results:
        return NOT_MEASURED
    return paragraphs(
        f"""Kafka {results.setup.kafka} has one partition, and Felix one shard: a durable one on one broker, or a quorum
shard on three. Records have 1 KiB. Felix always encrypts and syncs. Kafka with default settings does neither, so it
acknowledges a record that is only in memory.""",
        f"""Kafka's JVMs are [warmed up](measurements.md#kafka-at-its-best) first. A ratio is the median of up to
{results.setup.rounds} pairs of runs, which last {span(times.window for times in FORMS[results.setup.form].times.values())}
s. Its range is in brackets.""",
        kafka_doubts(results),
        comparison_table(one for one in measured.comparisons if one.section == "kafka"),
        refused(results),
    )


def refused(results: Results) -> str:
    refusals = [capitalized(reason.partition("; give")[0]) for reason in results.refusals()]
    return paragraphs("These runs are not valid, so their rows are missing:", bullets(map(quoted, refusals))) if refusals else ""


def wide(measured: Measured) -> str:
    results = measured.wide
    if not results:
        return ""
    return paragraphs(
        f"## {WIDE_TITLE}",
        many_shards.workload(results),
        many_shards.method(results),
        other_release_of_wide(measured),
        kafka_doubts(results),
        comparison_table(one for one in measured.comparisons if one.section == many_shards.SECTION),
        many_shards.warned_runs(results),
        refused(results),
    )


def compression(measured: Measured) -> str:
    results = measured.kafka
    if not results or not compressed.sides(results):
        return ""
    return paragraphs(
        "## Compression",
        """With a codec, the records are [JSON events](measurements.md#compression), and rates count their uncompressed bytes. The
tables have Felix's median rate with each codec, and the share of the bytes that it stores.""",
        codec_tables(results, [side for side in compressed.sides(results) if side.startswith("Felix")], RATE_AND_SIZE),
    )


def codec_tables(results: Results, sides: list[str], figures: Sequence[Figure]) -> str:
    def medians(side: str, brokers: int) -> list[str]:
        spreads = [Spread.of(list(results.series(side, brokers, figure).values())) for figure in figures]
        return [digits(spread.median) if spread else "" for spread in spreads]

    columns = [f"{compressed.COLUMNS[figure]}:" for figure in figures]
    return paragraphs(
        *(
            table([capitalized(brokers_text(brokers)), *columns], [[side, *medians(side, brokers)] for side in sides])
            for brokers in BROKERS
        )
    )


def kafka_doubts(results: Results) -> str:
    """What a reader must know before trusting these figures."""
    sentences = []
    shares = [run.sample.jit_share for run in results.runs if run.sample.jit_share is not None and not run.sample.is_cold()]
    if shares:
        sentences.append(
            f"In the runs that count, the JIT compiler still took up to {100 * max(shares):.0f} % of the CPU time of "
            "Kafka's brokers. A Kafka that has run for hours may be faster."
        )
    if busy := sum(has_busy_warning(run.sample.warnings) for run in results.runs):
        sentences.append(
            f"**The machine was not idle.** In {busy} runs of Felix's own client, other programs or other virtual machines took "
            "more than a quarter of the processors. Kafka's client does not check that, but it ran in turns with them. So the "
            "rates of both sides are probably too low, and the ratios are less certain than their ranges suggest."
        )
    return paragraphs(*sentences)


def origin(measured: Measured) -> str:
    setup = measured.setup
    command = "make figures" if setup["form"] == "default" else f"dev/measure/figures --{setup['form']}"
    return f"""The figures come from `{command}`, with nats-server {setup["nats"]}.
[{ARCHIVE}](figures/{ARCHIVE}) has the result of every run. Packets have {int(setup["mtu"]):,} bytes, unless a section
says otherwise. Felix uses UDP, unless a workload says TCP or [`auto`](network.md#udp-or-tcp)."""
