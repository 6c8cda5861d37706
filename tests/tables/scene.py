"""A topic, its table, and the rows that the table must hold."""

import contextlib
import io
import json
import subprocess
from collections import Counter
from datetime import UTC, datetime, timedelta

import fastavro
import requests
from confluent_kafka import Producer

from tests.harness import nodes

DAY_MS = 86_400_000
START_MS = 1_400_000_000_000
EPOCH = datetime.fromtimestamp(0, UTC)


class Scene:
    def __init__(self, name, node, lake, spark):
        self.name, self.node, self.lake, self.spark = name, node, lake, spark
        self.table_name, self.partitions, self.count = f"kafka.{name}", 3, 0
        # By each record's number: its partition, offset and timestamp.
        self.expected = {}
        self.is_checked = False
        self.create_topic()
        self.register({"name": "id", "type": "int"})

    def create_topic(self):
        self.cli("topic", "create", self.name, "-p", str(self.partitions), "-c", "retention.ms=-1")
        self.connect()

    def connect(self, **settings):
        self.producer = Producer({"bootstrap.servers": self.node.address, "log_level": 0, **settings})
        self.producer.list_topics(self.name, nodes.DEADLINE_S)

    def cli(self, *words):
        done = subprocess.run([nodes.binary(), *words, "-b", self.node.address], capture_output=True, text=True, timeout=nodes.DEADLINE_S)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def register(self, *fields):
        self.register_type({"type": "record", "name": "Order", "fields": list(fields)})

    def register_type(self, schema, subject=None):
        found = requests.post(f"http://{self.node.registry_address}/subjects/{subject or self.name + '-value'}/versions", json={"schema": json.dumps(schema)}, timeout=60)
        assert found.ok, found.text
        self.prefix, self.schema = b"\0" + found.json()["id"].to_bytes(4, "big"), fastavro.parse_schema(schema)

    def send(self, count=6, day_of=lambda number: 0, encode=None, **fields):
        """Each record has its number as its key, in a header, and in the field `id`. Returns the numbers."""
        def delivered(error, message):
            assert error is None, error
            self.expected[int(message.key())] = (message.partition(), message.offset(), message.timestamp()[1])

        numbers = range(self.count, self.count + count)
        self.count += count
        for number in numbers:
            value = encode(number) if encode else self.encode({"id": number, **fields})
            self.producer.produce(self.name, value, str(number), number % self.partitions, on_delivery=delivered,
                                  timestamp=START_MS + day_of(number) * DAY_MS + number, headers={"n": str(number)})
        assert self.producer.flush(nodes.DEADLINE_S) == 0
        return numbers

    def encode(self, value):
        payload = io.BytesIO()
        fastavro.schemaless_writer(payload, self.schema, value)
        return self.prefix + payload.getvalue()

    def forget(self, numbers):
        for number in numbers:
            del self.expected[number]

    @contextlib.contextmanager
    def started(self, *flags, via=None, env=None, decode=True):
        """`via` is the URL of a proxy."""
        line = [nodes.binary(), "export", self.name, "--table", self.table_name, "--catalog", via or self.lake.url, "-b", self.node.address, *flags]
        line += ["--decode", "--schema-registry", f"http://{self.node.registry_address}"] if decode else []
        env = {**self.lake.env, "AWS_ENDPOINT_URL": via or self.lake.store, **(env or {})}
        with subprocess.Popen(line, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
            try:
                yield process
            finally:
                process.kill()

    def export(self, *flags, code=0, **options):
        with self.started(*flags, **options) as process:
            output = process.communicate(timeout=nodes.DEADLINE_S)[0]
        assert process.returncode == code, (process.returncode, output)
        return output

    def step(self, *flags, **options):
        """Sends a few records, exports, and checks the table."""
        self.send()
        output = self.export(*flags, **options)
        self.check()
        return output

    def refused(self, words, *flags, code=1, **options):
        before = self.table().metadata_location
        output = self.export(*flags, code=code, **options)
        assert all(word in output for word in words), output
        assert self.table().metadata_location == before
        return output

    def table(self):
        return self.lake.catalog.load_table(self.table_name)

    def rows(self, *condition):
        return sorted(self.table().scan(*condition).to_arrow().to_pylist(), key=lambda row: int(row["key"]))

    def check(self):
        rows, self.is_checked = self.rows(), True
        self.compare((int(row["key"]), row["partition"], row["offset"], (row["timestamp"] - EPOCH) // timedelta(milliseconds=1)) for row in rows)
        for row in rows:
            assert (row["topic"], row["headers"]) == (self.name, [{"key": "n", "value": row["key"]}]), row
            assert not isinstance(row["value"], dict) or row["value"]["id"] == int(row["key"]), row

    def check_with_spark(self):
        self.compare(map(tuple, self.sql("SELECT int(string(key)), partition, offset, unix_millis(timestamp) FROM {}")))
        values = [row.asDict(recursive=True)["value"] for row in self.sql("SELECT value FROM {} ORDER BY int(string(key))")]
        assert values == [row["value"] for row in self.rows()]

    def sql(self, text):
        return self.spark.sql(text.format(self.table_name)).collect()

    def compare(self, rows):
        found, expected = Counter(rows), Counter((number, *place) for number, place in self.expected.items())
        assert found == expected, f"missing: {list(expected - found)[:10]}, surplus: {list(found - expected)[:10]}"
