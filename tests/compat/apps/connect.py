"""Kafka Connect in distributed mode: two workers copy a growing file to a topic, exactly once."""

import json
import time
import urllib.error
import urllib.request

from tests.chaos.cluster import Broken, free_ports, say
from tests.compat.apps.jvm import jars
from tests.compat.apps.scenario import Scenario
from tests.compat.apps.topics import Topic, check_equal, last_values

# For MirrorMaker's workers too. All but the first setting only shorten waits.
WORKER = {
    "exactly.once.source.support": "enabled",
    "plugin.discovery": "service_load",
    "scheduled.rebalance.max.delay.ms": 0,
    "heartbeat.interval.ms": 1000,
    "offset.storage.partitions": 2,
    "status.storage.partitions": 2,
}


class Test(Scenario):
    def __init__(self, cluster, cleanup):
        super().__init__(cluster, cleanup)
        cluster.create_topic("lines", 1)
        self.output = self.watch(self.client, "lines", 1)
        self.offsets = Topic(self.client, "connect-offsets", WORKER["offset.storage.partitions"])
        self.file = cleanup.enter_context(open(self.directory / "lines.txt", "wb", buffering=0))
        addresses = [f"127.0.0.1:{port}" for port in free_ports(2)]
        self.workers = {address: self.start_worker(address) for address in addresses}

    def run(self):
        connector = {
            "connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector",
            "file": str(self.file.name),
            "topic": "lines",
            "exactly.once.support": "required",
            # The task polls once a second, so a transaction is open most of the time.
            "transaction.boundary": "interval",
            "transaction.boundary.interval.ms": "1500",
        }
        self.until("the connector is created", lambda: self.request("PUT", "config", connector))
        self.until("the task runs", self.task_worker)
        self.kill_nodes("lines")
        self.kill_in_transaction(self.output, self.task_worker)
        self.await_compaction(self.offsets)
        say("killing both workers")
        for worker in self.jvms:
            worker.kill()
        for worker in self.jvms:
            worker.start()
        self.advance()
        self.finish()
        self.until("the source offsets are stable", lambda: self.offsets.open_transactions() == set(), load=False)
        positions = [json.loads(value)["position"] for value in last_values(self.offsets.read()).values()]
        check_equal("the source offset", positions, [self.file.tell()])

    def start_worker(self, address):
        return self.start_jvm(f"worker-{len(self.jvms) + 1}", jars("connect"), "org.apache.kafka.connect.cli.ConnectDistributed", {
            **WORKER,
            "bootstrap.servers": self.cluster.brokers,
            "group.id": "connect",
            "listeners": f"http://{address}",
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "org.apache.kafka.connect.storage.StringConverter",
            "config.storage.topic": "connect-configs",
            "status.storage.topic": "connect-status",
            "offset.storage.topic": self.offsets.name,
            "offset.storage.segment.ms": 1000,
            "offset.storage.min.cleanable.dirty.ratio": 0,
        })

    def write_input(self, number):
        self.file.write(f"line {number}\n".encode())
        self.output.expect(None, f"line {number}")

    def task_worker(self):
        """The worker that runs the task, if any does."""
        for task in (self.request("GET", "status") or {}).get("tasks", []):
            if task["state"] == "FAILED":
                raise Broken(f"the task failed: {task['trace']}")
            if task["state"] == "RUNNING":
                return self.workers[task["worker_id"]]
        return None

    def request(self, method, resource, body=None):
        """None while the first worker starts or rebalances."""
        url = f"http://{next(iter(self.workers))}/connectors/lines/{resource}"
        request = urllib.request.Request(url, body and json.dumps(body).encode(), {"Content-Type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=100) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            if error.code not in (404, 409):
                say(f"{method} {url}: {error.code} {error.read(300).decode(errors='replace')}")
                time.sleep(1)
        except OSError:
            pass
        return None
