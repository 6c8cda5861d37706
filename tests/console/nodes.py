"""Real nodes on loopback, and requests to their console."""

import http.client
import itertools
import json
import os
import random
import socket
import subprocess
import tempfile
import time
from pathlib import Path
from urllib.parse import urlencode

from confluent_kafka import Consumer, TopicPartition

BINARY = os.environ["THALWEG_BIN"]
# Below the ephemeral range, so that no outgoing connection takes a port before its node starts.
PORTS = itertools.count(random.randrange(12_000, 30_000))


def free_port():
    for port in PORTS:
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
                return port
            except OSError:
                continue


def until(condition, describe=lambda: ""):
    deadline = time.monotonic() + 60
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out: {describe()}"
        time.sleep(0.05)
    return result


class Node:
    def __init__(self):
        self.kafka, self.secured, self.grpc = (f"127.0.0.1:{free_port()}" for _ in range(3))
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}/"
        self.directory = tempfile.TemporaryDirectory(prefix="thalweg-")
        self.log = Path(self.directory.name, "log")

    def start(self, *flags, verb="start", host="127.0.0.1"):
        words = [BINARY, verb, "--data-dir", "data", "--http", f"{host}:{self.port}", *flags]
        words += ["--stop-with-parent"] if verb == "start" else []
        words += ["--schema-registry", "off"] if verb == "dev" and "--schema-registry" not in flags else []
        with self.log.open("w") as log:
            # `dev --secure` saves a profile.
            environment = {**os.environ, "XDG_CONFIG_HOME": self.directory.name}
            self.process = subprocess.Popen(words, cwd=self.directory.name, env=environment, stdin=subprocess.PIPE, stdout=log, stderr=log)
        return self

    def wait(self):
        def is_ready():
            assert self.process.poll() is None, self.log.read_text()
            return any(line.startswith("thalweg ") and " ready" in line for line in self.log.read_text().splitlines())

        until(is_ready, self.log.read_text)
        return self

    def stop(self):
        self.process.terminate()
        self.process.wait()
        self.process.stdin.close()
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()
        self.directory.cleanup()

    def cli(self, *words, stdin=""):
        done = subprocess.run([BINARY, *words, "-b", self.kafka], input=stdin, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def paste(self, command):
        """Runs a command that the console shows."""
        return subprocess.check_output(["bash", "-c", f'thalweg() {{ "$THALWEG_BIN" "$@"; }}; {command}'], text=True)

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


def start_cluster(cleanup, *flags, secured=None):
    """Starts three nodes. `secured` is the protocol of a second listener."""
    nodes = [Node() for _ in range(3)]
    peers = ",".join(f"{number}@{node.grpc}" for number, node in enumerate(nodes, 1))
    for number, node in enumerate(nodes, 1):
        listen = f"PLAINTEXT://{node.kafka}" + (f",{secured}://{node.secured}" if secured else "")
        own = f"--broker-id {number} --coordinator-id {number} --listen {listen} --coordinator-listen {node.grpc}"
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
