"""Conversations about transactions, in the original protocol and in version 2 (KIP-890)."""

from tests.compat.oracle.about_records import fetch_body
from tests.compat.oracle.batches import batch
from tests.compat.oracle.conversations import ask_until, conversation, error_codes

TRANSACTIONAL = 0x10


class Producer:
    """A transactional producer with a topic and a group of its own. Keyword arguments replace fields of a request."""

    def __init__(self, s, name, is_v2=False, **configs):
        self.s, self.is_v2, self.name = s, is_v2, s.topic(name, 2, **configs)
        self.id, self.epoch, self.sequence = -1, -1, 0
        s.find_coordinator(self.name)
        ask_until(s, "FindCoordinator", 2, {"key": self.name, "keyType": 1}, None)
        self.init(None)

    def ask(self, api, version, label, fields):
        body = {"transactionalId": self.name, "producerId": self.id, "producerEpoch": self.epoch, **fields}
        response = ask_until(self.s, api, version, body, label)
        if response and response.get("errorCode") == 0 and response.get("producerId", -1) >= 0:
            self.id, self.epoch, self.sequence = response["producerId"], response["producerEpoch"], 0

    def init(self, label, version=4, **fields):
        self.ask("InitProducerId", version, label, {"transactionTimeoutMs": 60000, "producerId": -1, "producerEpoch": -1, **fields})

    def add(self, label, version=3, partitions=(0,), topic=None, **fields):
        fields = {"transactionalId": self.name, "producerId": self.id, "producerEpoch": self.epoch,
                  "topics": [{"name": topic or self.name, "partitions": list(partitions)}], **fields}
        single = {f"v3AndBelow{k[0].upper()}{k[1:]}": value for k, value in fields.items()}
        self.ask("AddPartitionsToTxn", version, label, {**single, "transactions": [fields]})

    def produce(self, label, version=None, attributes=TRANSACTIONAL, **fields):
        records = batch([b"a"], attributes=attributes, producer_id=fields.get("producerId", self.id),
                        producer_epoch=fields.get("producerEpoch", self.epoch), sequence=fields.get("sequence", self.sequence))
        topic = {"name": self.name, "topicId": self.s.topic_id(self.name), "partitionData": [{"index": 0, "records": records}]}
        body = {"transactionalId": self.name, "acks": -1, "timeoutMs": 30000, "topicData": [topic], **fields}
        response = ask_until(self.s, "Produce", version or (12 if self.is_v2 else 9), body, label)
        self.sequence += error_codes(response) == {0}

    def write(self):
        if not self.is_v2:
            self.add(None)
        self.produce(None)

    def add_offsets(self, label, version=3, **fields):
        self.ask("AddOffsetsToTxn", version, label, {"groupId": self.name, **fields})

    def commit_offset(self, label, version, offset, partition=0, metadata="", **fields):
        partitions = [{"partitionIndex": partition, "committedOffset": offset, "committedMetadata": metadata}]
        topic = {"name": self.name, "topicId": self.s.topic_id(self.name), "partitions": partitions}
        self.ask("TxnOffsetCommit", version, label, {"groupId": self.name, "topics": [topic], **fields})

    def end(self, label, committed, version=None, **fields):
        self.ask("EndTxn", (5 if self.is_v2 else 3) if version is None else version, label, {"committed": committed, **fields})
        self.describe(None)

    def describe(self, label):
        """Waits for the markers, which both brokers write after they have responded."""
        ask_until(self.s, "DescribeTransactions", 0, {"transactionalIds": [self.name]}, label,
                  lambda response: not response["transactionStates"][0]["transactionState"].startswith("Prepare"))

    def read(self, label):
        latest = [{"name": self.name, "partitions": [{"partitionIndex": 0, "timestamp": -1}]}]
        for level in (0, 1):
            self.s.ask("Fetch", 12, fetch_body(self.name, 0, isolationLevel=level), f"{label}, isolation {level}")
            self.s.ask("ListOffsets", 7, {"replicaId": -1, "isolationLevel": level, "topics": latest}, f"{label}, isolation {level}")
        self.s.ask("DescribeProducers", 0, {"topics": [{"name": self.name, "partitionIndexes": [0]}]}, label)

    def read_offsets(self, label):
        for stable in (False, True):
            body = {"groupId": self.name, "topics": [{"name": self.name, "partitionIndexes": [0, 1]}], "requireStable": stable}
            self.s.ask("OffsetFetch", 7, body, f"{label}, requireStable={stable}")

    def wrong_identities(self):
        """Moves to epoch 2 or later, then gives (label, fields) for each way to name the producer wrongly."""
        self.init(None), self.init(None)
        return [("old epoch", {"producerEpoch": self.epoch - 2}), ("future epoch", {"producerEpoch": self.epoch + 5}),
                ("other producer id", {"producerId": 987654}), ("unknown id", {"transactionalId": f"{self.name}-unknown"}),
                ("empty id", {"transactionalId": ""})]


@conversation("InitProducerId")
def init_transactions(s, v):
    p = Producer(s, "init")
    s.ask("FindCoordinator", 4, {"coordinatorKeys": [p.name], "keyType": 1}, "transactional id")
    for timeout in (0, -1, 900001, 900000):
        p.init(f"timeout {timeout}", v, transactionTimeoutMs=timeout)
    p.init("empty id", v, transactionalId="")
    if v >= 3:
        own = {"producerId": p.id, "producerEpoch": p.epoch}
        p.init("own epoch", v, **own), p.init("own epoch, retried", v, **own)
        p.init("new instance", v), p.init("fenced", v, **own)
        p.init("other producer id", v, producerId=987654, producerEpoch=0)
        p.init("producer id without epoch", v, producerId=p.id)
    p.write()
    p.init("aborts the open transaction", v)
    p.describe("after fencing"), p.read("after fencing")


@conversation("AddPartitionsToTxn", versions=[0, 2, 3, 4, 5])
def add_partitions(s, v):
    p = Producer(s, "add")
    for label, fields in p.wrong_identities():
        p.add(label, v, **fields)
    p.add("unknown topic", v, topic="never-created"), p.add("a good and an unknown partition", v, (0, 9))
    p.describe("nothing added")
    p.add("first", v), p.add("again", v)
    if v >= 4:
        p.add("verify an added partition", v, verifyOnly=True), p.add("verify another partition", v, (1,), verifyOnly=True)
    p.add("second", v, (1,)), p.add("none", v, ())
    p.describe("two added")
    p.end("without records", True), p.read("only a marker")


@conversation("Produce", versions=[3, 11, 12, 13])
def transactional_produce(s, v):
    p = Producer(s, "write", v >= 12)
    wrong = p.wrong_identities()
    if not p.is_v2:
        p.produce("partition not added", v)
    for label, fields in wrong:
        p.produce(label, v, **fields)
    p.produce("no transactional id", v, transactionalId=None)
    for committed in (True, False, True):
        if not p.is_v2:
            p.add(None)
        p.produce("in a transaction", v)
        p.produce("sequence gap", v, sequence=77)
        p.produce("plain batch in a transaction", v, attributes=0, transactionalId=None)
        p.read("open")
        late = {"producerEpoch": p.epoch, "sequence": p.sequence}
        p.end("ends", committed)
        p.produce("after the end", v, **late)
        p.read(f"committed={committed}")


@conversation("EndTxn", versions=[0, 3, 4, 5])
def end_transaction(s, v):
    p = Producer(s, "end", v >= 5)
    p.end("commit of nothing", True, v), p.end("abort of nothing", False, v)
    wrong = p.wrong_identities()
    p.write()
    for label, fields in wrong:
        p.end(label, True, v, **fields)
    for committed in (True, False):
        p.write()
        epoch = p.epoch
        p.end(f"committed={committed}", committed, v)
        p.end(f"committed={committed}, retried", committed, v, producerEpoch=epoch)
        p.end(f"committed={committed}, reversed", not committed, v, producerEpoch=epoch)
        p.describe(f"committed={committed}")
    p.read("a commit and an abort")


@conversation("EndTxn", versions=[3, 5])
def transaction_timeout(s, v):
    p = Producer(s, "timeout", v >= 5)
    p.init(None, transactionTimeoutMs=2000)
    p.write()
    ask_until(s, "DescribeTransactions", 0, {"transactionalIds": [p.name]}, "timed out",
              lambda response: response["transactionStates"][0]["transactionState"] == "CompleteAbort")
    p.produce("timed out"), p.end("commit, timed out", True), p.read("timed out")
    p.init("recovery, timed out", producerId=p.id, producerEpoch=p.epoch)


@conversation("AddOffsetsToTxn")
def add_offsets(s, v):
    p = Producer(s, "group")
    for label, fields in p.wrong_identities():
        p.add_offsets(label, v, **fields)
    p.add_offsets("first", v), p.add_offsets("again", v), p.end("without offsets", True)


@conversation("TxnOffsetCommit", versions=[0, 3, 4, 5, 6])
def transactional_offsets(s, v):
    p = Producer(s, "offsets", v >= 5)
    for label, fields in p.wrong_identities():
        p.commit_offset(label, v, 1, **fields)
    if not p.is_v2:
        p.commit_offset("group not added", v, 1)
    for offset, committed in ((5, True), (9, False)):
        if not p.is_v2:
            p.add_offsets(None)
        p.commit_offset("in a transaction", v, offset)
        p.commit_offset("unknown partition", v, 1, partition=9)
        p.commit_offset("large metadata", v, 1, metadata="x" * 5000)
        if v >= 3:
            p.commit_offset("unknown member", v, 1, memberId="stranger", generationId=3, generationIdOrMemberEpoch=3)
        p.read_offsets("pending")
        p.end("ends", committed)
        p.read_offsets(f"committed={committed}")


@conversation("DescribeTransactions")
def describe_transactions(s, v):
    p = Producer(s, "described")
    for label, ids in (("none", []), ("empty id", [""]), ("known and unknown", [p.name, f"{p.name}-unknown"])):
        s.ask("DescribeTransactions", v, {"transactionalIds": ids}, label)


@conversation("ListTransactions")
def list_transactions(s, v):
    idle, ongoing, committed = (Producer(s, name) for name in ("idle", "ongoing", "committed"))
    ongoing.write(), committed.write(), committed.end(None, True)
    base = {"producerIdFilters": [idle.id, ongoing.id, committed.id]}
    filters = [{}, {"producerIdFilters": [987654]}, {"durationFilter": 3600000}, {"durationFilter": 0},
               *({"stateFilters": states} for states in (["Ongoing"], ["Empty", "CompleteCommit"], ["ongoing"], ["Dead", "x"])),
               *({"transactionalIdPattern": pattern} for pattern in (".*idle", "idle", "", "("))]
    for fields in filters:
        s.ask("ListTransactions", v, {**base, **fields}, str(fields))
    ongoing.end(None, False)


@conversation("WriteTxnMarkers")
def abort_by_operator(s, v):
    """The request of `kafka-transactions.sh abort`."""
    p = Producer(s, "markers")
    p.init(None), p.write()
    for label, partition, epoch in (("unknown partition", 9, p.epoch), ("old epoch", 0, p.epoch - 1), ("aborts", 0, p.epoch)):
        marker = {"producerId": p.id, "producerEpoch": epoch, "transactionResult": False, "coordinatorEpoch": 0,
                  "topics": [{"name": p.name, "partitionIndexes": [partition]}]}
        s.ask("WriteTxnMarkers", v, {"markers": [marker]}, label)
    p.describe(None), p.read("aborted by an operator")
