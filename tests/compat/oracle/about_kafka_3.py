"""Conversations in the request versions that Kafka 4 has removed, for a comparison with Kafka 3.9."""

import gzip
import struct
import zlib

from tests.compat.oracle.about_records import fetch_body
from tests.compat.oracle.batches import NOW, batch

# The first conversation of each of these APIs is held in each of its removed versions.
REMOVED = {
    "ListOffsets": [0], "OffsetCommit": [0, 1], "OffsetFetch": [0], "CreateTopics": [0, 1], "DeleteTopics": [0],
    "OffsetForLeaderEpoch": [0, 1], "DescribeAcls": [0], "DescribeConfigs": [0], "AlterReplicaLogDirs": [0], "DescribeLogDirs": [0],
    "WriteTxnMarkers": [0],
}


def conversations(known):
    general = {api: function for api, _, function in reversed(known)} | {
        api: function for api, versions, function in reversed(known) if versions is None}
    return [("Produce", [0, 1, 2], produce_sets), ("Fetch", [0, 1, 2, 3], fetch_sets),
            *((api, versions, general[api]) for api, versions in REMOVED.items())]


def message(magic, value, key=b"k", attributes=0, offset=0, timestamp=NOW):
    fields = b"".join(struct.pack(">i", -1) if field is None else struct.pack(">i", len(field)) + field for field in (key, value))
    body = bytes([magic, attributes]) + struct.pack(">q", timestamp) * magic + fields
    return struct.pack(">qiI", offset, len(body) + 4, zlib.crc32(body)) + body


def messages(data):
    """Each message of a fetched set, also those inside gzip. Kafka pads a set with a part of a message."""
    while len(data) >= 12 and 0 < (size := struct.unpack_from(">i", data, 8)[0]) <= len(data) - 12:
        offset, _, crc, magic, attributes = struct.unpack_from(">qiIbb", data)
        rest, fields = data[18 + 8 * magic:12 + size], []
        for _ in range(2):
            length = struct.unpack_from(">i", rest)[0]
            fields.append(None if length < 0 else rest[4:4 + length])
            rest = rest[4 + max(length, 0):]
        assert crc == zlib.crc32(data[16:12 + size]) and not rest

        if attributes & 7 == 1:
            inner = list(messages(gzip.decompress(fields[1])))
            yield from ((one[0] + offset - inner[-1][0], *one[1:]) for one in inner)
        else:
            yield offset, magic, data[18:18 + 8 * magic].hex(), *fields
        data = data[12 + size:]


def read(s, version, topic, offset, label, **changes):
    """Records the messages from `offset` on, as a client would deliver them."""
    response = s.ask("Fetch", version, fetch_body(topic, offset, **changes), label)
    if response:
        partition = response["responses"][0]["partitions"][0]
        partition["messages"] = [str(one) for one in messages(partition.pop("records") or b"") if one[0] >= offset]


def produce_sets(s, v):
    topic, magic = s.topic("sets"), v // 2
    compact, small = s.topic("compact", cleanup_policy="compact"), s.topic("small", max_message_bytes="200")
    good = message(magic, b"a") + message(magic, None, offset=1) + message(magic, b"", key=None, offset=2)

    def send(label, records, name=topic):
        s.ask("Produce", v, {"acks": -1, "timeoutMs": 30000, "topicData": [
            {"name": name, "partitionData": [{"index": 0, "records": records}]}]}, label)

    def packed(inner):
        return message(magic, gzip.compress(inner, mtime=0), key=None, attributes=1)

    send("plain", good)
    send("gzip", packed(good))
    send("the other format", message(1 - magic, b"other"))
    send("a batch", batch([b"current"]))
    send("wrong CRC", good[:-1] + b"x")
    send("gzip in gzip", packed(packed(good)))
    send("gzip of the other format", packed(message(1 - magic, b"other")))
    send("no key, compacted", good, compact)
    send("too large", message(magic, b"x" * 500), small)
    send("unknown topic", good, "unknown-name")
    read(s, 0, topic, 0, "what was written")


def fetch_sets(s, v):
    topic, closed = s.topic("sets"), s.topic("closed", message_downconversion_enable="false")
    for name in (topic, closed):
        s.produce(name, batch([b"a", b"b"]))
    s.produce(topic, batch([b"c", None], key=None, gzip=True))
    s.produce(topic, batch([b"e" * 300], timestamp=NOW + 5))

    for offset in (0, 1, 3, 4, 5, 6, -1):
        read(s, v, topic, offset, f"offset {offset}")
    read(s, v, topic, 4, "a small limit", partitionMaxBytes=50)
    read(s, v, topic, 0, "unknown partition", partition=7)
    read(s, v, "unknown-name", 0, "unknown topic")
    read(s, v, closed, 0, "no conversion")
