"""Each client writes records of every sample to topics of its own, and reads those of all clients.

A client is a program with the argument `write` or `read`. It gets BROKERS, SR_URL, and a JSON list of jobs on its standard
input. For `write` it registers each job's schema and reference. For `read` it prints one JSON object: the records by topic.
Protobuf records are in Protobuf's JSON mapping, with the declared names and with default values.
"""

import json
import subprocess
import sys
import tempfile
import urllib.request

from tests.compat.schemas import node

SAMPLES = node.HERE / "samples"
# JavaScript's numbers and avsc end here.
LARGE = 2**53 - 2
ADDRESSES = [{"city": "Zürich \"中\" 🚚\n", "floor": -3}, {"city": "", "floor": None}]
PROTOBUF_ADDRESSES = [ADDRESSES[0], {"city": ""}, {"city": "Oslo", "floor": 0}]
RECORDS = {
    "address.avsc": ADDRESSES,
    "order.avsc": [
        {"id": LARGE, "total": 0.1 + 0.2, "is_paid": True, "state": "SENT", "counts": {"é": 2**31 - 1, "": -(2**31)},
         "sender": ADDRESSES[0], "stops": ADDRESSES},
        {"id": -1, "total": -5e-324, "is_paid": False, "state": "OPEN", "counts": {}, "sender": ADDRESSES[1], "stops": []},
    ],
    "address.proto": PROTOBUF_ADDRESSES,
    "order.proto": [
        {"id": str(-(2**63)), "total": 0.1 + 0.2, "state": "SENT", "counts": {"é": -1, "": 0}, "stops": PROTOBUF_ADDRESSES,
         "placed_at": "2026-01-31T12:34:56.123456789Z", "card": {"number": str(2**64 - 1)}},
        {"id": "0", "total": 1.7976931348623157e308, "state": "OPEN", "counts": {}, "stops": [], "voucher_code": "AP8+/w=="},
    ],
    "address.json": ADDRESSES,
    "order.json": [{"id": LARGE, "total": 0.1 + 0.2, "state": "SENT", "stops": ADDRESSES}, {"id": 0, "note": [True, None]}],
}
FORMATS = {"avsc": "AVRO", "proto": "PROTOBUF", "json": "JSON"}
PROGRAMS = {
    "python": [node.PYTHON, node.HERE / "python_client.py"],
    "javascript": ["node", node.HERE / "javascript_client.js"],
    "franz-go": [node.CACHE / "compat/schemas/franz-go"],
    "thalweg": [sys.executable, node.HERE / "thalweg_client.py"],
}


def jobs_of(writer):
    for file, records in RECORDS.items():
        stem, extension = file.split(".")
        job = {"topic": f"{writer}-{file}", "file": file, "format": FORMATS[extension], "message": f"shop.{stem.title()}",
               "schema": (SAMPLES / file).read_text(), "references": [], "records": records}
        if stem == "order":
            subject = f"address.{extension}"
            name = "shop.Address" if extension == "avsc" else subject
            job["references"].append({"name": name, "subject": subject, "schema": (SAMPLES / subject).read_text()})
        yield job


def call(command, environment, text=""):
    done = subprocess.run(command, env=environment, input=text, capture_output=True, text=True, timeout=180)
    if done.returncode != 0:
        sys.exit(f"FAILED: {' '.join(map(str, command))}:\n{done.stderr[-3000:]}")
    return done.stdout


def create_topics(jobs, environment):
    call([node.binary(), "topic", "create", "-b", environment["BROKERS"], "-p", "1", *(job["topic"] for job in jobs)], environment)


def differences(clients, jobs, environment):
    for reader in clients:
        read = json.loads(call([*PROGRAMS[reader], "read"], environment, json.dumps(jobs)))
        for job in jobs:
            if read[job["topic"]] != job["records"]:
                yield f"{reader} reads {job['topic']} as {read[job['topic']]}, not {job['records']}"


def exchange(clients, environment):
    jobs = [job for writer in clients for job in jobs_of(writer)]
    create_topics(jobs, environment)
    for writer in clients:
        call([*PROGRAMS[writer], "write"], environment, json.dumps(list(jobs_of(writer))))
    yield from differences(clients, jobs, environment)
    for file in RECORDS:
        ids = {}
        for writer in clients:
            with urllib.request.urlopen(f"{environment['SR_URL']}/subjects/{writer}-{file}-value/versions/latest") as response:
                ids[writer] = json.load(response)["id"]
        if len(set(ids.values())) > 1:
            yield f"{file} has several ids: {ids}"


def exchange_guids(environment):
    """Python names each schema by its GUID in a header."""
    # Its Avro deserializer refuses values of under 6 bytes, such as an empty address, although they need no prefix.
    jobs = [job | {"has_guid": True} for job in jobs_of("guid") if job["file"] != "address.avsc"]
    create_topics(jobs, environment)
    call([*PROGRAMS["python"], "write"], environment, json.dumps(jobs))
    yield from differences(["python", "thalweg"], jobs, environment)


def check():
    problems, clients = [], list(PROGRAMS)
    with tempfile.TemporaryDirectory() as generated:
        call([node.PYTHON, "-m", "grpc_tools.protoc", f"-I{SAMPLES}", f"--python_out={generated}", "--include_imports",
              f"--descriptor_set_out={generated}/descriptors", "address.proto", "order.proto"], None)
        # The registry stores the text of the first writer, so each client is the first once.
        for first in range(len(clients)):
            with node.running() as environment:
                environment |= {"GENERATED": generated, "NODE_PATH": str(node.CACHE / "clients/schemas-javascript/node_modules")}
                environment["PYTHONPATH"] += f":{generated}"
                order = clients[first:] + clients[:first]
                problems += [f"with {order[0]} first: {problem}" for problem in exchange(order, environment)]
                if first == 0:
                    problems += exchange_guids(environment)
    print(f"exchange: {len(clients)} writers, {len(clients)} readers, {len(RECORDS)} schemas: {len(problems)} differences")
    return problems
