"""Replaces CoreDNS, whose image needs a registry: the A records of Services, and of the pods behind headless ones."""

import json
import socket
import struct
import sys
import time
import urllib.request
from typing import Any

DOMAIN = "svc.cluster.local"
REFRESH_S = 0.5
HEADER_BYTES = 12
TYPE_A, CLASS_IN, TTL_S = 1, 1, 1
# An authoritative response; the second one has the code NXDOMAIN.
FOUND, NOT_FOUND = 0x8580, 0x8583


def serve(address: str, api: str) -> None:
    """`api` is the URL of a `kubectl proxy`."""
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((address, 53))
    records: dict[str, str] = {}
    read_at = 0.0
    while True:
        query, client = server.recvfrom(512)
        if time.monotonic() - read_at > REFRESH_S:
            try:
                records, read_at = read_records(api), time.monotonic()
            except OSError as error:
                print(f"keeping the old records: {error}", flush=True)
        server.sendto(respond(query, records), client)


def read_records(api: str) -> dict[str, str]:
    def items(path: str) -> Any:
        with urllib.request.urlopen(f"{api}/{path}", timeout=5) as response:
            return json.load(response)["items"]

    records = {}
    for service in items("api/v1/services"):
        if (address := service["spec"]["clusterIP"]) != "None":
            records[f"{service['metadata']['name']}.{service['metadata']['namespace']}.{DOMAIN}"] = address
    for group in items("apis/discovery.k8s.io/v1/endpointslices"):
        suffix = f"{group['metadata']['labels']['kubernetes.io/service-name']}.{group['metadata']['namespace']}.{DOMAIN}"
        named = (pod for pod in group.get("endpoints") or [] if "hostname" in pod and pod["conditions"].get("ready"))
        records |= {f"{pod['hostname']}.{suffix}": pod["addresses"][0] for pod in named}
    return records


def respond(query: bytes, records: dict[str, str]) -> bytes:
    labels, end = [], HEADER_BYTES
    while length := query[end]:
        labels.append(query[end + 1 : end + 1 + length].decode())
        end += 1 + length
    (kind,) = struct.unpack_from(">H", query, end + 1)
    address = records.get(".".join(labels).lower())
    answers = []
    if address and kind == TYPE_A:
        # The name is a pointer to the one in the question.
        answers.append(struct.pack(">HHHIH4s", 0xC000 | HEADER_BYTES, TYPE_A, CLASS_IN, TTL_S, 4, socket.inet_aton(address)))
    header = query[:2] + struct.pack(">5H", FOUND if address else NOT_FOUND, 1, len(answers), 0, 0)
    return b"".join([header, query[HEADER_BYTES : end + 5], *answers])


if __name__ == "__main__":
    serve(*sys.argv[1:])
