"""The few requests the runner speaks itself, through tests/chaos/protocol.py: it prepares topics and looks at what was stored
without trusting any client."""

import contextlib
import time

from tests.chaos import protocol

# Error codes: of a broker that refers to another, or will soon; of a topic that is not there, or is already.
UNKNOWN, EXISTS = 3, 36
ELSEWHERE = {UNKNOWN, 5, 6, 7, 14, 15, 16, 19, 38, 41, 78}
CODECS = {0: "none", 1: "gzip", 2: "snappy", 3: "lz4", 4: "zstd"}


class Wire:
    """Sends each request to the first broker that serves it. Raises OSError if none does."""

    def __init__(self, brokers, replicas=1):
        self.brokers = [(host, int(port)) for host, port in (broker.rsplit(":", 1) for broker in brokers.split(","))]
        self.replicas = replicas
        self.versions = self.anywhere(protocol.api_versions)

    def anywhere(self, request, *arguments, **options):
        deadline = time.monotonic() + 120
        while True:
            codes = set()
            for address in self.brokers:
                try:
                    return request(address, *arguments, **options)
                except protocol.Refused as error:
                    if error.code not in ELSEWHERE or time.monotonic() > deadline:
                        raise
                    codes.add(error.code)
                except OSError as error:
                    if (len(self.brokers) == 1 and not isinstance(error, TimeoutError)) or time.monotonic() > deadline:
                        raise
            time.sleep(0.05)
            if codes == {UNKNOWN}:
                raise protocol.Refused(UNKNOWN)

    def create_topic(self, name, partitions=1, **configs):
        """Also waits until it serves."""
        try:
            self.anywhere(protocol.create_topic, name, partitions, self.replicas, {k.replace("_", "."): str(v) for k, v in configs.items()})
        except protocol.Refused as error:
            # Of several tries an earlier one may have made it.
            if error.code != EXISTS:
                raise
        self.await_topic(name, partitions)

    def await_topic(self, name, partitions):
        """Waits until every partition answers ListOffsets: Kafka's leaders need a moment."""
        deadline = time.monotonic() + 120
        for partition in range(partitions):
            while (code := self.list_offset(name, partition, -1)[0]) != 0:
                if code != UNKNOWN or time.monotonic() > deadline:
                    raise RuntimeError(f"partition {partition} of {name} does not serve: error {code}")

    def list_offset(self, topic, partition, timestamp):
        """ListOffsets v1: (error code, offset)."""
        try:
            return 0, self.anywhere(protocol.list_offset, (topic, partition), timestamp)
        except protocol.Refused as error:
            return error.code, -1

    def group(self, name):
        return self.anywhere(protocol.describe_group, name)

    def committed(self, group, topic, partitions):
        """OffsetFetch v1: the committed offset of each partition, -1 for none."""
        return {p: self.anywhere(protocol.committed, group, (topic, p)) for p in range(partitions)}

    def end_offsets(self, topic, partitions):
        return [self.list_offset(topic, p, -1)[1] for p in range(partitions)]

    def codecs(self, topic, partition=0):
        """The codecs of the batches at the start of a partition, by Fetch v4.

        librdkafka sends a batch uncompressed if compression would enlarge it. So small uncompressed batches count only if there are no others.
        """
        records, found, small = self.anywhere(protocol.fetch, (topic, partition), 0, bytes_max=1 << 20), set(), set()
        # The last batch may be incomplete.
        with contextlib.suppress(ValueError):
            for batch in protocol.batches(records):
                codec = CODECS[batch.data[22] & 7]
                (small if codec == "none" and len(batch.data) < 1024 else found).add(codec)
        return found or small
