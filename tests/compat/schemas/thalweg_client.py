"""`thalweg schema register`, `topic produce` and `topic consume`, as a client of exchange.py."""

import json
import os
import subprocess
import sys

from tests.compat.schemas import node

SAMPLES = node.HERE / "samples"


def thalweg(*arguments, text=""):
    command = [node.binary(), *arguments, "-b", os.environ["BROKERS"], "--schema-registry", os.environ["SR_URL"]]
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout


def write(jobs):
    for job in jobs:
        references = []
        for reference in job["references"]:
            thalweg("schema", "register", reference["subject"], SAMPLES / reference["subject"])
            references += ["--reference", f"{reference['name']}={reference['subject']}:1"]
        thalweg("schema", "register", f"{job['topic']}-value", SAMPLES / job["file"], *references)
        message = ["--value-message", job["message"]] if job["format"] == "PROTOBUF" else []
        lines = "".join(f"{json.dumps(record)}\n" for record in job["records"])
        thalweg("topic", "produce", job["topic"], "--value-schema", "topic", *message, text=lines)


def read(jobs):
    records = {job["topic"]: [] for job in jobs}
    for line in thalweg("topic", "consume", *records, "--exit", "--decode", "--format", r"%t %s\n").splitlines():
        topic, value = line.split(" ", 1)
        records[topic].append(json.loads(value))
    print(json.dumps(records))


{"write": write, "read": read}[sys.argv[1]](json.load(sys.stdin))
