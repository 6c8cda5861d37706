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


class Refused(OSError):
    """The response has an error code."""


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
            raise Refused(f"Kafka error {code}")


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


def list_offset(address: Address, tp: Partition, timestamp: int) -> int:
    response = call(address, frame(2, 1, struct.pack(">i", -1) + partition(tp) + struct.pack(">q", timestamp)))
    response.skip_to_partition()
    response.check_error()
    response.number("q")
    return response.number("q")


def fetch_request(tp: Partition, offset: int) -> bytes:
    """Asks for one byte, to which a broker responds with the one batch that holds `offset`."""
    return frame(1, 4, struct.pack(">iiiib", -1, 0, 0, 1, 0) + partition(tp) + struct.pack(">qi", offset, 1))


def fetch(address: Address, tp: Partition, offset: int) -> bytes:
    return fetched(call(address, fetch_request(tp, offset)))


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


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()
