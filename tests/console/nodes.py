"""Real nodes on loopback, and requests to their console."""

import http.client
import json
import os
import subprocess
import tempfile
from pathlib import Path
from urllib.parse import urlencode

from confluent_kafka import Consumer, TopicPartition

from tests.harness import nodes as harness
from tests.harness.nodes import binary, free_address, free_port, until

BINARY = binary()


class Node(harness.Node):
    def __init__(self):
        self.kafka, self.secured, self.grpc = (free_address() for _ in range(3))
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}/"
        self.directory = tempfile.TemporaryDirectory(prefix="thalweg-")
        # `dev --secure` saves a profile.
        environment = {**os.environ, "XDG_CONFIG_HOME": self.directory.name}
        super().__init__(Path(self.directory.name, "log"), cwd=self.directory.name, env=environment)

    def start(self, *flags, verb="start", host="127.0.0.1"):
        self.flags = flags
        self.arguments = [verb, "--data-dir", "data", "--http", f"{host}:{self.port}", *flags]
        self.arguments += ["--schema-registry", "off"] if verb == "dev" and "--schema-registry" not in flags else []
        return super().start()

    def kill(self):
        with self.directory:
            super().kill()

    def cli(self, *words, stdin=""):
        done = subprocess.run([BINARY, *words, "-b", self.kafka], input=stdin, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def paste(self, command):
        """Runs a command that the console shows."""
        return subprocess.check_output(["bash", "-c", f'thalweg() {{ "$0" "$@"; }}; {command}', BINARY], text=True)

    def request(self, path, body=None, headers=None, source="127.0.0.1"):
        """Returns the response, with its body as `text`. A body makes it a POST."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=90, source_address=(source, 0))
        method, content = ("GET", None) if body is None else ("POST", json.dumps(body))
        connection.request(method, path, content, {"Content-Type": "application/json", **(headers or {})})
        response = connection.getresponse()
        response.text = response.read().decode()
        connection.close()
        return response

    def status(self, route, body=None, headers=None, **options):
        return self.request(f"/api/v1/{route}", body, headers, **options).status

    def api(self, route, body=None, headers=None, **query):
        response = self.request(f"/api/v1/{route}" + (f"?{urlencode(query)}" if query else ""), body, headers)
        assert response.status == 200, (response.status, response.text)
        return json.loads(response.text)


def dev(cleanup, *flags):
    node = Node()
    cleanup(node.start("--listen", node.kafka, *flags, verb="dev").kill)
    return node.wait()


def start_cluster(cleanup, *flags, secured=None):
    """Starts three nodes. `secured` is the protocol of a second listener."""
    nodes = [Node() for _ in range(3)]
    peers = ",".join(f"{number}@{node.grpc}" for number, node in enumerate(nodes, 1))
    for number, node in enumerate(nodes, 1):
        listen = f"PLAINTEXT://{node.kafka}" + (f",{secured}://{node.secured}" if secured else "")
        own = f"--broker-id {number} --coordinator-id {number} --listen {listen} --coordinator-listen {node.grpc}"
        own += " --set node.authentication=off" if secured else ""
        node.start(*own.split(), "--coordinator-peers", peers, "--set", "group.initial.rebalance.delay.ms=0", *flags)
        cleanup(node.kill)
    for node in nodes:
        node.wait()
    until(lambda: all(len(json.loads(node.cli("broker", "list", "--format=json"))) == 3 for node in nodes))
    return nodes


def commit(node, group, topic, offsets):
    consumer = Consumer({"bootstrap.servers": node.kafka, "group.id": group})
    consumer.commit(offsets=[TopicPartition(topic, *pair) for pair in enumerate(offsets)], asynchronous=False)
    consumer.close()
