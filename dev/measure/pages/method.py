"""What the page says about the machine and about its trials. Pure."""

from datetime import date

from comparisons import Line, first_of_each_origin
from measured import Measured
from text import size

NOT_MEASURED = "This was not measured in the published run."
LATER = "‡"
WANTED_UDP_BUFFER = 8 << 20


def build_and_machine(line: Line, kind: str) -> str:
    tool, environment = line["tool"], line["environment"]
    day = date.fromisoformat(line["startedAt"][:10])
    return (
        f"Felix {tool['version']} (commit {tool['commit']}) was measured on {day.day} {day:%B %Y}, "
        f"on one {kind} with {environment['cpus']} cores ({environment['cpuModel']})"
    )


def machine(measured: Measured) -> str:
    headers = [line for line in measured.lines if "environment" in line]
    if not headers:
        return NOT_MEASURED
    first, *later = first_of_each_origin(headers)
    environment = first["environment"]
    is_debug = any(line["environment"]["profile"] == "debug" for line in headers)
    buffer = environment["udpReceiveGrantedBytes"]
    shortfall = f", less than the {size(WANTED_UDP_BUFFER)} that Felix asks for" if buffer < WANTED_UDP_BUFFER else ""
    return (
        f"{build_and_machine(first, measured.setup['machine'])}. "
        f"It has one disk, Linux {environment['kernel']}, and UDP buffers of "
        f"{size(buffer)}{shortfall}. Brokers and clients share these cores and talk over loopback. "
        "Your rates will differ, and even the ratios depend on processor and disk. So [measure your own cluster](benchmark.md)."
        + "".join(f" Rows with {LATER} are newer: {build_and_machine(line, 'machine')}." for line in later)
        + (" **This was a debug build, which is many times slower than a release.**" if is_debug else "")
    )


def other_release_of_wide(measured: Measured) -> str:
    """A warning if the comparison with many shards, which can be published by itself, is of another release than the rest."""
    versions = {line["tool"]["version"] for line in measured.lines if "tool" in line}
    if not measured.wide or not versions or (version := measured.wide.setup.felix.split()[0]) in versions:
        return ""
    return (
        f"The comparison with many shards was measured with Felix {version}. "
        "Do not compare its rates with those of the other workloads."
    )


def trials(lines: list[Line]) -> str:
    """Each trial is counted once: as failed, as invalid, or as one that counts."""
    failed = [line for line in lines if line.get("failure") or not line.get("result", {}).get("passed", True)]
    invalid = [line for line in lines if line.get("invalid") and line not in failed]
    counted = [line for line in lines if line not in failed and line not in invalid]
    warned = [line for line in counted if line.get("detail", line)["warnings"]]
    sentences = [
        f"The figures come from {'all' if len(counted) == len(lines) else f'{len(counted)} of'} {len(lines)} trials.",
        "In those, every record arrived once and unchanged, and in order where the system promises that.",
    ]
    if failed:
        sentences.append(f"**{len(failed)} failed**, and the CSV files say why.")
    if invalid:
        were = "was" if len(invalid) == 1 else "were"
        sentences.append(
            f"{len(invalid)} {were} left out as [invalid](benchmark.md#at-a-fixed-rate): the benchmark itself sent late."
        )
    if warned:
        sentences.append(f"The CSV files have a warning for {len(warned)} of the trials that count.")
    return " ".join(sentences)
