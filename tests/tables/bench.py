"""Measures an export into an Iceberg table: its rate, its memory, its delay, and commits as the table ages. Run `make bench-tables`."""

import contextlib
import io
import json
import os
import random
import re
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import fastavro
import requests
from confluent_kafka import Producer
from lake import Lake

sys.path.append(str(Path(__file__).resolve().parents[1]))
from harness import nodes  # noqa: E402

ORDERS = int(os.environ.get("BENCH_ORDERS", "200000"))
COMMITS = int(os.environ.get("BENCH_COMMITS", "1000"))
REPEATS = 20
INTERVAL_S = 2


def record(name, /, **fields):
    return {"type": "record", "name": name, "fields": [{"name": field, "type": kind} for field, kind in fields.items()]}


SCHEMA = record("Order", id="long", placed_at={"type": "long", "logicalType": "timestamp-millis"}, customer="string", total="double",
                is_gift="boolean", address="string", note=["null", "string"],
                items={"type": "array", "items": record("Item", product="string", quantity="int", price="double")})


def orders():
    schema, pick = fastavro.parse_schema(SCHEMA), random.Random(1).randrange
    for _ in range(ORDERS):
        payload = io.BytesIO()
        fastavro.schemaless_writer(payload, schema, {
            "id": pick(1 << 40), "placed_at": 1_790_000_000_000 + pick(86_400_000), "customer": f"customer-{pick(1_000_000)}@example.com",
            "total": pick(100_000) / 100, "is_gift": pick(2) == 1, "address": f"{pick(200)} Street {pick(9_999)}, Town {pick(999)}, Example County",
            "note": f"Leave the parcel at the back door; tracking {pick(1 << 128):032x}",
            "items": [{"product": f"product-{pick(10_000)}", "quantity": pick(10), "price": pick(10_000) / 100} for _ in range(3)]})
        yield payload.getvalue()


class Topic:
    def __init__(self, node, lake, name, partitions):
        self.lake, self.name, self.partitions = lake, name, partitions
        registry = f"http://{node.registry_address}"
        subprocess.run([nodes.binary(), "topic", "create", name, "-p", str(partitions), "-b", node.address], check=True, capture_output=True)
        answer = requests.post(f"{registry}/subjects/{name}-value/versions", json={"schema": json.dumps(SCHEMA)}, timeout=60)
        self.prefix = b"\0" + answer.json()["id"].to_bytes(4, "big")
        self.producer = Producer({"bootstrap.servers": node.address, "queue.buffering.max.messages": 0, "linger.ms": 1000, "log_level": 0})
        self.export = [nodes.binary(), "export", name, "--decode", "--table", f"bench.{name}", *lake.flags, "-b", node.address,
                       "--schema-registry", registry]

    def send(self, payloads):
        for at, payload in enumerate(payloads):
            self.producer.produce(self.name, self.prefix + payload, partition=at % self.partitions)
        assert self.producer.flush(120) == 0

    def rows(self):
        return int(self.lake.catalog.load_table(f"bench.{self.name}").current_snapshot().summary["total-records"])

    @contextlib.contextmanager
    def followed(self, interval):
        """Yields a function that waits for the next commit and returns its milliseconds."""
        with subprocess.Popen([*self.export, "--follow", "--interval", interval], env=self.lake.env, stdout=subprocess.PIPE, text=True) as export:
            try:
                yield (int(found[1]) for line in export.stdout if (found := re.search(r"committed in (\d+) ms", line))).__next__
            finally:
                export.terminate()


def backlog(topic, payloads):
    for _ in range(REPEATS):
        topic.send(payloads)
    megabytes, started, peak_kib = REPEATS * sum(map(len, payloads)) / 1e6, time.monotonic(), 0
    with subprocess.Popen(topic.export, env=topic.lake.env, stdout=subprocess.DEVNULL) as export:
        # The peak that wait4 reports includes this script's memory before the exec.
        while export.poll() is None:
            if found := re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{export.pid}/status").read_text()):
                peak_kib = int(found[1])
            time.sleep(0.02)
    seconds = time.monotonic() - started
    assert export.returncode == 0 and topic.rows() == REPEATS * len(payloads)
    print(f"{megabytes:.0f} MB in {topic.partitions} partitions: {megabytes / seconds:.0f} MB/s, {peak_kib * 1024 / 1e6:.0f} MB of memory")


def delay(topic, payload):
    """Each record follows a commit at once, and so waits longest."""
    delays = []
    with topic.followed(f"{INTERVAL_S}s") as next_commit:
        for _ in range(8):
            started = time.monotonic()
            topic.send([payload])
            next_commit()
            delays.append(time.monotonic() - started)
    print(f"a record is visible within {max(delays[1:]):.1f} s, with an interval of {INTERVAL_S} s and {topic.partitions} partitions")


def ageing(topic, payload):
    times = []
    with topic.followed("100ms") as next_commit:
        for _ in range(COMMITS):
            topic.send([payload])
            times.append(next_commit())
    assert topic.rows() == COMMITS
    means = [f"{statistics.mean(times[start:start + 100]):.0f}" for start in range(0, COMMITS, 100)]
    print(f"mean milliseconds of each 100 commits: {', '.join(means)}")


def main():
    payloads = list(orders())
    with tempfile.TemporaryDirectory(prefix="thalweg-tables-") as folder, Lake(folder) as lake:
        node = nodes.DevNode(folder, registry=nodes.free_address())
        with nodes.running(node):
            # The first upload waits until the store has made its volumes.
            warm = Topic(node, lake, "warm", 1)
            warm.send(payloads[:1])
            subprocess.run(warm.export, env=lake.env, check=True, capture_output=True)
            backlog(Topic(node, lake, "narrow", 4), payloads)
            ageing(Topic(node, lake, "old", 4), payloads[0])
            wide = Topic(node, lake, "wide", 1_000)
            backlog(wide, payloads)
            delay(wide, payloads[0])


if __name__ == "__main__":
    main()
