"""The section of the benchmarks page, with its chart."""

import math
import os
from pathlib import Path

from .limits import Limit
from .trial import Trial

BEGIN, END = "<!-- overload -->", "<!-- /overload -->"
CHART = "../pictures/overload.svg"
COLOURS = {"Thalweg": "steelblue", "Kafka": "darkorange"}
PANEL_WIDTH, PLOT_SIZE = 200, 140


def write(page: Path, trials: list[Trial], versions: str) -> None:
    before, _, rest = page.read_text().partition(BEGIN)
    page.write_text(f"{before}{BEGIN}\n{section(trials, versions)}\n{END}{rest.partition(END)[2]}")
    (page.parent / CHART).write_text(chart(trials))


def section(trials: list[Trial], versions: str) -> str:
    rates = [["limit", "system", "capacity", "acknowledged, %", "with restart, %", "with kill, %", "stored, %", "memory, MB", "failed checks"]]
    waits = [["limit", "system", "without load, p99", "longest", "with restart", "with kill"]]
    for trial in trials:
        limit, twice = trial.system.limit, [trial.offered[2], trial.restart, trial.kill]
        shares = [100 * phase.rate / (trial.capacity.rate or math.nan) for phase in twice]
        capacity = "-" if math.isnan(trial.capacity.rate) else f"{trial.capacity.rate:.1f} {limit.unit()}"
        problems = " ".join("; ".join(sorted(trial.problems)).split()) or "none"
        figures = [*shares, 100 * trial.stored_ratio, trial.memory_mb or math.nan]
        rates.append([limit.title, trial.system.name, capacity, *map(whole, figures), problems])
        times = [trial.idle.p99_ms(), *(phase.quiet_ms[-1] for phase in twice)]
        waits.append([limit.title, trial.system.name, *map(whole, times)])

    return "\n\n".join([
        f"![Acknowledged against offered load]({CHART})",
        f"One run of {versions} on {os.cpu_count()} cores, with {trials[0].seconds:.0f} s at twice each system's own capacity.\n"
        "Acknowledged load is in percent of that capacity, and the records stored before the faults are in percent of the distinct ones.",
        table(rates),
        "The quiet client's waits for an acknowledgement, in ms:",
        table(waits),
    ])


def whole(value: float) -> str:
    return "-" if math.isnan(value) else f"{value:.0f}"


def table(rows: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in [rows[0], ["---"] * len(rows[0]), *rows[1:]])


def chart(trials: list[Trial]) -> str:
    limits = {trial.system.limit.name: trial.system.limit for trial in trials}.values()
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{len(limits) * PANEL_WIDTH + 30}" height="240" font-family="sans-serif" '
        'font-size="12" text-anchor="middle">',
        '<rect width="100%" height="100%" fill="white"/>',
        '<text transform="translate(16 120) rotate(-90)">acknowledged</text>',
        *(f'<text x="{85 + 60 * index}" y="18" fill="{colour}">{name}</text>' for index, (name, colour) in enumerate(COLOURS.items())),
    ]
    for index, limit in enumerate(limits):
        drawn = panel(limit, [trial for trial in trials if trial.system.limit is limit])
        lines += [f'<g transform="translate({60 + index * PANEL_WIDTH} 195)">', *drawn, "</g>"]
    return "\n".join([*lines, "</svg>\n"])


def panel(limit: Limit, trials: list[Trial]) -> list[str]:
    """The origin is the lower left corner, and both axes have one scale."""
    end = max((math.ceil(2 * trial.capacity.rate) for trial in trials if trial.capacity.rate > 0), default=1)
    lines = [
        f'<path d="M0 -{PLOT_SIZE}V0H{PLOT_SIZE}" fill="none" stroke="gray"/>',
        f'<text x="{PLOT_SIZE / 2}" y="-{PLOT_SIZE + 12}">{limit.title}</text>',
        f'<text x="{PLOT_SIZE / 2}" y="34">offered, {limit.unit()}</text>',
    ]
    for part in (0, 0.5, 1):
        lines.append(f'<text x="{part * PLOT_SIZE}" y="16">{part * end:g}</text>')
        lines.append(f'<text x="-5" y="{4 - part * PLOT_SIZE}" text-anchor="end">{part * end:g}</text>')

    for trial in trials:
        measured = [(factor * trial.capacity.rate, phase.rate) for factor, phase in trial.offered.items() if not math.isnan(phase.rate)]
        points = " ".join(f"{offered / end * PLOT_SIZE:.1f},{-rate / end * PLOT_SIZE:.1f}" for offered, rate in measured)
        lines.append(f'<polyline points="0,0 {points}" fill="none" stroke="{COLOURS[trial.system.name]}" stroke-width="2"/>')
    return lines
