"""A member of a streams group (KIP-1071) that sends a heartbeat only when it is told to."""

import struct

from tests.chaos import protocol
from tests.chaos.protocol import Address, Response

NULL, NULL_STRUCTURE, NO_TAGS = b"\0", b"\xff", b"\0"


class StreamsMember:
    """Its one subtopology reads `topic` into a store, whose changelog the cluster creates. Strings and lists are shorter than 127."""

    def __init__(self, group: str, topic: str) -> None:
        self.group, self.topic, self.changelog = group, topic, f"{topic}-changelog"
        self.epoch = 0
        # Of its active tasks.
        self.partitions: list[int] = []

    def heartbeat(self, address: Address) -> list[int]:
        """Joins, or acknowledges the last assignment. Returns the partitions of its tasks."""
        identity = string(self.group) + string("member") + struct.pack(">ii", self.epoch, 0) + NULL + NULL
        owned = string("0") + array(*(struct.pack(">i", index) for index in self.partitions)) + NO_TAGS
        tasks = (array(owned) if self.partitions else array()) + array() + array()
        process = string("process") + NULL_STRUCTURE + 3 * NULL + struct.pack(">?", False)
        body = identity + struct.pack(">i", 300_000) + (NULL_STRUCTURE if self.epoch else self._topology()) + tasks + process
        self._take(protocol.call(address, protocol.frame(88, 0, NO_TAGS + body + NO_TAGS)))
        return self.partitions

    def _topology(self) -> bytes:
        configs = array(string("cleanup.policy") + string("compact") + NO_TAGS)
        changelog = string(self.changelog) + struct.pack(">ih", 0, 0) + configs + NO_TAGS
        subtopology = string("0") + array(string(self.topic)) + array() + array(changelog) + 3 * array() + NO_TAGS
        return struct.pack(">bi", 1, 0) + array(subtopology) + NO_TAGS

    def _take(self, response: Response) -> None:
        response.read(5)
        response.check_error()
        skip_string(response), skip_string(response)
        self.epoch = response.number("i")
        response.read(12)
        for _ in range(length(response)):
            response.read(1), skip_string(response), response.read(1)
        if (count := length(response)) == 0:
            self.partitions = []
        elif count > 0:
            skip_string(response)
            self.partitions = sorted(response.number("i") for _ in range(length(response)))


def string(text: str) -> bytes:
    return bytes([len(text) + 1]) + text.encode()


def array(*items: bytes) -> bytes:
    return bytes([len(items) + 1]) + b"".join(items)


def length(response: Response) -> int:
    """Of a compact string or array; -1 for null."""
    value = shift = 0
    while (byte := response.number("B")) & 0x80:
        value, shift = value | (byte & 0x7F) << shift, shift + 7
    return (value | byte << shift) - 1


def skip_string(response: Response) -> None:
    response.read(max(0, length(response)))
