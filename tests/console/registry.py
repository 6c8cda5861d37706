"""Schemas and records for the tests, and an outside registry that counts its requests."""

import http.client
import http.server
import json
import threading
from urllib.parse import quote, unquote, urlsplit

from confluent_kafka import Producer

LARGEST = 2**63 - 1
FIELDS = [{"name": "id", "type": "long"}, {"name": "note", "type": "string"}]


def record_of(*fields, name="Order"):
    return json.dumps({"type": "record", "name": name, "fields": fields})


def avro(*values):
    """Avro's encoding of positive numbers and strings."""
    encoded = bytearray()
    for value in values:
        text = value.encode() if isinstance(value, str) else b""
        number = (len(text) if isinstance(value, str) else value) * 2
        while number > 127:
            encoded.append(number & 127 | 128)
            number >>= 7
        encoded += bytes([number]) + text
    return bytes(encoded)


def framed(schema_id, payload):
    return b"\0" + schema_id.to_bytes(4, "big") + payload


def write(node, topic, values, keys=(), headers=()):
    node.cli("topic", "create", topic, "-p1")
    producer = Producer({"bootstrap.servers": node.kafka})
    for index, value in enumerate(values):
        producer.produce(topic, value, keys[index] if index < len(keys) else None, headers=list(headers))
    assert producer.flush(60) == 0


def register(address, subject, schema, **more):
    connection = http.client.HTTPConnection(address, timeout=90)
    body = json.dumps({"schema": schema, **more})
    connection.request("POST", f"/subjects/{quote(subject, safe='')}/versions", body, {"Content-Type": "application/json"})
    reply = json.loads(connection.getresponse().read())
    connection.close()
    assert "id" in reply, reply
    return reply["id"]


class Outside(http.server.ThreadingHTTPServer):
    """Every subject has one version, with the id 1. `status` replaces all responses."""

    def __init__(self, subjects):
        super().__init__(("127.0.0.1", 0), Handler)
        self.subjects, self.requests, self.status = subjects, [], None
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def close(self):
        self.shutdown()
        self.server_close()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests.append(self.path)
        status, schema = 200, {"schema": record_of(*FIELDS)}
        match unquote(urlsplit(self.path).path).split("/")[1:]:
            case _ if self.server.status:
                status, body = self.server.status, {"error_code": self.server.status, "message": "out of order"}
            case ["subjects"]:
                body = self.server.subjects
            case ["subjects", _, "versions"]:
                body = [1]
            case ["subjects", subject, "versions", _]:
                body = {"subject": subject, "version": 1, "id": 1, **schema}
            case ["schemas", "ids", "1"]:
                body = schema
            case ["schemas", "ids", "1", "versions"]:
                body = [{"subject": subject, "version": 1} for subject in self.server.subjects]
            case ["config", _]:
                body = {"compatibilityLevel": "FULL"}
            case _:
                status, body = 404, {"error_code": 40403, "message": "Schema not found"}
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass
