"""Prints the verdict on a file of samples, and draws its graphs beside it. Usage: report.py FILE"""

import sys
from pathlib import Path

import dips
import graphs
from samples import Run, parse
from verdict import Verdict, judge, peak


def text(run: Run, verdict: Verdict) -> str:
    highest = f" The highest rate was {run.highest_rate:,}." if run.highest_rate else ""
    lines = [f"{run.seconds / 60:g} min at {run.rate:,} records a second.{highest}", ""]
    lines += ["| measure       | of        | second sixth | last sixth |   change |    noise | verdict  |"]
    lines += ["|---------------|-----------|-------------:|-----------:|---------:|---------:|----------|"]
    for each in verdict.comparisons:
        numbers = f"{each.second:12,.1f} | {each.last:10,.1f} | {each.last - each.second:+8,.1f} | {each.noise:8,.1f}"
        lines.append(f"| {each.title:13} | {each.source:9} | {numbers} | {'WORSE' if each.is_worse() else 'no worse':8} |")
    rounds = ", ".join(f"{source} {series[-1][1]:,.0f}" for source, series in run.series.get("rounds", {}).items())
    lines += ["", f"All data took at most {peak(run, 'data_gb'):.1f} GB. Verified rounds: {rounds}."]
    delivered = sum(records for series in run.series.get("delivered", {}).values() for _, records in series)
    lines.append(f"The main load has delivered {delivered:,.0f} records.")
    lines += ["", *periods_table(run), ""]
    lines += [f"The host was slow: {finding}" for finding in verdict.of_host]
    lines += [f"Error: {complaint}" for complaint in verdict.complaints]
    lines.append("0 passed, 1 failed" if verdict.complaints else "1 passed, 0 failed")
    return "\n".join(lines)


def periods_table(run: Run) -> list[str]:
    lines = ["| sixth | records/s | CPU, µs/record | written, B/record | reference: computing, µs | a sync, µs | steal |"]
    lines += ["|------:|----------:|---------------:|------------------:|-------------------------:|-----------:|------:|"]
    for one in dips.periods(run):
        brokers = f"{one.rate:9,.0f} | {one.cpu_us:14,.1f} | {one.written_bytes:17,.0f}"
        host = f"{one.processor_us:24,.0f} | {one.sync_us:10,.0f} | {one.stolen_share:5.0%}"
        lines.append(f"| {one.sixth + 1:5} | {brokers} | {host} |")
    return lines


def main(path: Path) -> int:
    with path.open() as file:
        run = parse(file)
    verdict = judge(run)
    print(text(run, verdict), flush=True)
    graphs.draw(run, path.with_suffix(".svg"))
    print(f"The graphs are in {path.with_suffix('.svg')}")
    return 1 if verdict.complaints else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
