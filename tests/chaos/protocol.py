"""Single Kafka requests to one chosen broker, without the retries and caches of a client library."""

import io
import socket
import struct
from collections.abc import Iterator
from typing import NamedTuple

Address = tuple[str, int]
Partition = tuple[str, int]
TIMEOUT_S = 15
EARLIEST, LATEST = -2, -1
TRANSACTIONAL = 0x10


class Refused(OSError):
    """The response has an error code."""

    def __init__(self, code: int) -> None:
        super().__init__(f"Kafka error {code}")
        self.code = code


class ProducerId(NamedTuple):
    id: int
    epoch: int
    transactional_id: str | None


class Record(NamedTuple):
    key: bytes
    value: bytes
    timestamp: int


class Placement(NamedTuple):
    leader: int
    replicas: list[int]
    isr: list[int]


class Batch(NamedTuple):
    first: int
    last: int
    data: bytes


class Response(io.BytesIO):
    def number(self, kind: str) -> int:
        return struct.unpack(f">{kind}", self.read(struct.calcsize(f">{kind}")))[0]

    def string(self) -> str:
        return self.read(max(0, self.number("h"))).decode()

    def numbers(self) -> list[int]:
        return [self.number("i") for _ in range(self.number("i"))]

    def skip_to_partition(self) -> None:
        self.number("i"), self.string(), self.number("i"), self.number("i")

    def check_error(self) -> None:
        if code := self.number("h"):
            raise Refused(code)


def api_versions(address: Address) -> dict[int, tuple[int, int]]:
    """The least and the greatest version of each API key."""
    response = call(address, frame(18, 0, b""))
    response.check_error()
    return {response.number("h"): (response.number("h"), response.number("h")) for _ in range(response.number("i"))}


def metadata(address: Address) -> dict[Partition, Placement]:
    response = call(address, frame(3, 1, struct.pack(">i", -1)), timeout=3)
    for _ in range(response.number("i")):
        response.number("i"), response.string(), response.number("i"), response.string()
    response.number("i")
    found = {}
    for _ in range(response.number("i")):
        _, topic, _ = response.number("h"), response.string(), response.number("b")
        for _ in range(response.number("i")):
            _, index = response.number("h"), response.number("i")
            found[topic, index] = Placement(response.number("i"), response.numbers(), sorted(response.numbers()))
    return found


def brokers(address: Address) -> tuple[str, dict[int, str]]:
    """The cluster id, and the host of each broker id."""
    response, hosts = call(address, frame(3, 2, struct.pack(">i", 0)), timeout=3), {}
    for _ in range(response.number("i")):
        broker_id, host, _, _ = response.number("i"), response.string(), response.number("i"), response.string()
        hosts[broker_id] = host
    return response.string(), hosts


def create_topic(address: Address, name: str, partition_count: int, replica_count: int, configs: dict[str, str]) -> None:
    body = struct.pack(">i", 1) + string(name) + struct.pack(">ihii", partition_count, replica_count, 0, len(configs))
    body += b"".join(string(key) + string(value) for key, value in configs.items())
    response = call(address, frame(19, 2, body + struct.pack(">i?", TIMEOUT_S * 1000, False)))
    response.number("i"), response.number("i"), response.string()
    response.check_error()


def reassign(address: Address, targets: dict[Partition, list[int]]) -> None:
    """Asks for these replicas. Only the metadata tells which partitions get them."""
    def compact(items: list[bytes]) -> bytes:
        assert len(items) < 127, "the length must fit one byte"
        return bytes([len(items) + 1]) + b"".join(items)

    no_tags, topics = b"\0", {}
    for (topic, index), replicas in targets.items():
        topics.setdefault(topic, []).append(struct.pack(">i", index) + compact([struct.pack(">i", node) for node in replicas]) + no_tags)
    body = compact([compact([letter.encode() for letter in topic]) + compact(moves) + no_tags for topic, moves in topics.items()])
    call(address, frame(45, 0, no_tags + struct.pack(">i", TIMEOUT_S * 1000) + body + no_tags))


def elect_preferred(address: Address) -> None:
    """Asks for the preferred leader of every partition. Only the metadata tells which partitions get it."""
    # Version 0 has no error code for the whole request, such as NOT_CONTROLLER.
    response = call(address, frame(43, 1, struct.pack(">bii", 0, -1, TIMEOUT_S * 1000)))
    response.number("i")
    response.check_error()


def init_producer(address: Address, transactional_id: str | None, timeout_ms: int = 900_000) -> ProducerId:
    response = call(address, frame(22, 1, string(transactional_id) + struct.pack(">i", timeout_ms)))
    response.number("i")
    response.check_error()
    return ProducerId(response.number("q"), response.number("h"), transactional_id)


def produce(address: Address, tp: Partition, producer: ProducerId, sequence: int, record: Record, timeout: int = TIMEOUT_S) -> int:
    """Sends a batch of one record with acks=all, and returns its offset."""
    data = batch(producer, sequence, record)
    body = string(producer.transactional_id) + struct.pack(">hi", -1, timeout * 500) + partition(tp)
    response = call(address, frame(0, 7, body + struct.pack(">i", len(data)) + data), timeout)
    response.skip_to_partition()
    response.check_error()
    return response.number("q")


def add_to_transaction(address: Address, producer: ProducerId, tp: Partition) -> None:
    response = call(address, frame(24, 1, transaction(producer) + partition(tp)))
    response.number("i")
    response.skip_to_partition()
    response.check_error()


def commit_in_transaction(address: Address, producer: ProducerId, group: str, tp: Partition, offset: int) -> None:
    response = call(address, frame(25, 1, transaction(producer) + string(group)))
    response.number("i")
    response.check_error()
    body = string(producer.transactional_id) + string(group) + struct.pack(">qh", producer.id, producer.epoch)
    response = call(address, frame(28, 1, body + partition(tp) + struct.pack(">qh", offset, 0)))
    response.number("i")
    response.skip_to_partition()
    response.check_error()


def end_transaction(address: Address, producer: ProducerId, is_commit: bool) -> None:
    response = call(address, frame(26, 1, transaction(producer) + struct.pack(">?", is_commit)))
    response.number("i")
    response.check_error()


def commit(address: Address, group: str, tp: Partition, offset: int) -> None:
    body = string(group) + struct.pack(">ihq", -1, 0, -1) + partition(tp) + struct.pack(">qh", offset, 0)
    response = call(address, frame(8, 2, body))
    response.skip_to_partition()
    response.check_error()


def committed(address: Address, group: str, tp: Partition) -> int:
    response = call(address, frame(9, 1, string(group) + partition(tp)))
    response.skip_to_partition()
    offset, _ = response.number("q"), response.string()
    response.check_error()
    return offset


def describe_group(address: Address, group: str) -> tuple[str, int]:
    """The state and the member count of a classic group."""
    response = call(address, frame(15, 0, struct.pack(">i", 1) + string(group)))
    response.number("i")
    response.check_error()
    _, state, _, _ = (response.string() for _ in range(4))
    return state, response.number("i")


def list_offset(address: Address, tp: Partition, timestamp: int) -> int:
    response = call(address, frame(2, 1, struct.pack(">i", -1) + partition(tp) + struct.pack(">q", timestamp)))
    response.skip_to_partition()
    response.check_error()
    response.number("q")
    return response.number("q")


def fetch_request(tp: Partition, offset: int, bytes_max: int = 1) -> bytes:
    """To a limit of one byte, a broker responds with the one batch that holds `offset`."""
    return frame(1, 4, struct.pack(">iiiib", -1, 0, 0, bytes_max, 0) + partition(tp) + struct.pack(">qi", offset, bytes_max))


def fetch(address: Address, tp: Partition, offset: int, timeout: int = TIMEOUT_S, bytes_max: int = 1) -> bytes:
    return fetched(call(address, fetch_request(tp, offset, bytes_max), timeout))


def fetched(response: Response) -> bytes:
    response.number("i")
    response.skip_to_partition()
    response.check_error()
    response.read(16)
    response.read(16 * max(0, response.number("i")))
    return response.read(response.number("i"))


def batches(data: bytes) -> Iterator[Batch]:
    """The batches of a segment or a response; ValueError at the first incomplete one."""
    position = 0
    while position < len(data):
        if len(data) - position < 61:
            raise ValueError(f"incomplete batch header at byte {position}")
        first, length, delta = struct.unpack_from(">qi11xi", data, position)
        end = position + 12 + length
        if length < 49 or end > len(data):
            raise ValueError(f"incomplete batch at byte {position}")
        yield Batch(first, first + delta, data[position:end])
        position = end


def call(address: Address, request: bytes, timeout: float = TIMEOUT_S) -> Response:
    with socket.create_connection(address, timeout) as connection:
        connection.sendall(request)
        return receive(connection)


def receive(connection: socket.socket) -> Response:
    with connection.makefile("rb") as stream:
        size = int.from_bytes(stream.read(4), "big")
        body = stream.read(size)
    if not body or len(body) < size:
        raise ConnectionError("the broker closed the connection")
    return Response(body[4:])


def frame(key: int, version: int, body: bytes) -> bytes:
    request = struct.pack(">hhi", key, version, 1) + string("chaos") + body
    return struct.pack(">i", len(request)) + request


def partition(tp: Partition) -> bytes:
    return struct.pack(">i", 1) + string(tp[0]) + struct.pack(">ii", 1, tp[1])


def transaction(producer: ProducerId) -> bytes:
    return string(producer.transactional_id) + struct.pack(">qh", producer.id, producer.epoch)


def batch(producer: ProducerId, sequence: int, record: Record) -> bytes:
    fields = bytes(3) + sized(record.key) + sized(record.value) + bytes(1)
    attributes = TRANSACTIONAL if producer.transactional_id else 0
    checked = struct.pack(">hiqqqhii", attributes, 0, record.timestamp, record.timestamp, producer.id, producer.epoch, sequence, 1)
    checked += sized(fields)
    return struct.pack(">qiibI", 0, 9 + len(checked), -1, 2, crc32c(checked)) + checked


def sized(data: bytes) -> bytes:
    """Puts the length before the data, as a zigzag varint."""
    prefix, rest = bytearray(), 2 * len(data)
    while rest > 0x7F:
        prefix.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*prefix, rest]) + data


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def string(text: str | None) -> bytes:
    return struct.pack(">h", -1) if text is None else struct.pack(">h", len(text.encode())) + text.encode()
