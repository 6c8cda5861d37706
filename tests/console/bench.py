"""Measures page load times on a large cluster, and the console's memory and size. Prints Markdown."""

import argparse
import contextlib
import re
import statistics
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from browser import shared_browser
from confluent_kafka import Producer
from nodes import BINARY, Node, start_cluster, until

# Resolves to the time from the start of the navigation to the frame after the last panel was filled.
TIMER = """
    window.shown = new Promise(done => new MutationObserver(() => {
        if (document.querySelector('.card') && !document.querySelector('[aria-busy=true]'))
            requestAnimationFrame(() => setTimeout(() => done(performance.now())));
    }).observe(document, {subtree: true, childList: true, attributes: true}));"""
PAGES = ["", "topics", "topics/t0/records", "topics/t0/partitions", "topics/t0/retention", "groups", "groups/g0", "rebalance", "transactions", "access"]


def populate(node, options):
    topics = [f"t{number}" for number in range(options.topics)]
    width = options.partitions // options.topics
    node.cli("topic", "create", *topics, f"-p{width}", f"-r{options.replicas}", "-c", "durability=replicated")
    producer = Producer({"bootstrap.servers": node.kafka})
    for topic in topics:
        for partition in range(width):
            producer.produce(topic, "x" * 200, partition=partition)
    assert producer.flush(120) == 0

    def add_group(number):
        topic = f"{topics[number % len(topics)]}:" + ",".join(str((number // len(topics) * 10 + i) % width) for i in range(10))
        node.api("group/seek", {"group": f"g{number}", "topic": topic, "to": "earliest"})

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(add_group, range(options.groups)))
    until(lambda: not any(topic["under_replicated_partitions"] for topic in node.api("topic/list")["data"]))


def load_ms(node, path):
    page = shared_browser()
    page.driver.get("about:blank")
    page.open(node, *path.split("/"))
    elapsed = page.run("return window.shown")
    assert not page.text("[role=alert], .notice"), page.text()
    return elapsed


def memory(node):
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return " | ".join(f"{int(re.search(name + r':.(.*)kB', status)[1]) * 1024 / 1e6:.1f}" for name in ["RssAnon", "RssFile"])


def print_size():
    assets = sum(file.stat().st_size for file in Path("../../thalweg/console/src/assets").rglob("*.*") if file.suffix != ".ts")
    symbols = subprocess.run(["nm", "-S", "-C", BINARY], capture_output=True, text=True).stdout
    own = dict(re.findall(r"^(\w{16}) (\w{16}) .*thalweg\w*::[\w:]*(?:console|embedded|history|sampler)::", symbols, re.M))
    code = f"{sum(int(size, 16) for size in own.values()) / 1e6:.2f} MB" if own else "not measured in a stripped binary"
    print(f"\nSize of the assets: {assets / 1e6:.2f} MB. Size of the console's functions: {code}.")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    for name, default in {"partitions": 10_000, "topics": 100, "replicas": 1, "groups": 1_000, "runs": 3, "idle-seconds": 80}.items():
        parser.add_argument(f"--{name}", type=int, default=default, help=f"default: {default}")
    options = parser.parse_args()
    shared_browser().driver.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": TIMER})
    with contextlib.ExitStack() as stack:
        idle = {name: Node() for name in ["off", "on, never opened", "on, after every page was opened"]}
        for name, node in idle.items():
            stack.callback(node.start("--listen", node.kafka, "--console", name.split(",")[0], verb="dev").kill)
            node.wait().cli("topic", "produce", "t0", stdin="x\n")
            node.cli(*"group seek g0 --topic t0 --to earliest".split())
        for path in PAGES:
            load_ms(node, path)
        shared_browser().driver.get("about:blank")
        idle_until = time.monotonic() + options.idle_seconds

        node = start_cluster(stack.callback)[0]
        populate(node, options)
        print(f"{options.partitions} partitions with {options.replicas} replica(s) in {options.topics} topics, {options.groups} groups\n")
        runs = [[load_ms(node, path) for path in PAGES] for _ in range(options.runs)]
        print("| page | median ms | slowest ms |\n|---|---|---|")
        for path, times in zip(PAGES, zip(*runs, strict=True), strict=True):
            print(f"| {path or 'overview'} | {statistics.median(times):.0f} | {max(times):.0f} |", flush=True)

        time.sleep(max(0, idle_until - time.monotonic()))
        print("\n| console of an idle node | anonymous MB | file-backed MB |\n|---|---|---|")
        for name, node in idle.items():
            print(f"| {name} | {memory(node)} |")
    print_size()


if __name__ == "__main__":
    main()
