"""Kafka Streams with exactly_once_v2 and a plain consumer group, through the loss of every disk and a restore from the bucket.

The cluster is lost twice: with a metadata backup that is older than the partitions' ends, and with one that is newer. The results must
differ from those of an undisturbed run only as `cluster restore --from` has announced.

After each restore:

- Every partition starts and ends where the command said. Only the abort markers of torn transactions may follow.
- The records equal those that consumers read before the loss. The changelog has the last committed value of each key.
- Each group resumes at the announced offsets, which are those of a backup from before the partitions' ends.
- Committed records are hidden only in the transactions that were announced as having no marker.
- Every further output follows exactly from the restored changelog, the unread restored input and the new input.
- A payment has its restored output, and one more for each announced offset that is read again. It has none only if it was
  announced as skipped.

Limits: both applications restart after the restore. A record that was uploaded before a consumer had read it is only counted, as
`unseen`.
"""

import json
import re
import shutil
import subprocess
import time
from collections import Counter, defaultdict
from typing import NamedTuple

from confluent_kafka import OFFSET_BEGINNING, ConsumerGroupTopicPartitions, KafkaException

from tests.chaos.cluster import NODES, Broken, say
from tests.compat.apps import streams
from tests.compat.apps.streams import PARTITION_COUNT
from tests.compat.apps.topics import Topic, check_equal, checked, fields, last_values

PAYMENTS, REPARTITION, CHANGELOG, BALANCES = TOPICS = "payments", "bank-store-repartition", "bank-store-changelog", "balances"
GROUPS = STREAMS_GROUP, PLAIN_GROUP = "bank", "audit"
UPLOAD_INTERVAL, BACKUP_INTERVAL = "log.remote.upload.interval.ms", "remote.backup.interval.ms"
SHORT_MS, LONG_MS = 1000, 3_600_000
# Each thread has a producer, so transactions interleave in the repartition topic, and the end of an upload can tear one.
THREAD_COUNT = 2
KINDS = "read_again", "maybe_read_again", "skipped", "read_and_lost"
UNCOMMITTED = {"isolation.level": "read_uncommitted"}


class Sample(NamedTuple):
    """A group had these committed offsets at some moment between the two times."""

    began_ms: int
    ended_ms: int
    offsets: dict


class Witness:
    """Keeps every record of the topics, including those that compaction or Streams deletes later."""

    def __init__(self, topics, settings):
        self.consumer, self.records = topics[0].client.consumer(settings), defaultdict(dict)
        self.consumer.assign([tp for topic in topics for tp in topic.at(OFFSET_BEGINNING)])

    def poll(self):
        for record in map(checked, self.consumer.consume(100_000, 0)):
            self.records[place(record)][record.offset()] = content(record)

    def below(self, tp, end):
        return {offset: record for offset, record in self.records[tp].items() if offset < end}

    def end(self, tp):
        return max(self.records[tp], default=-1) + 1


class PlainGroup:
    """One member that reads the payments, commits what it has read, and must get each offset from `positions` on once."""

    def __init__(self, client, positions):
        self.positions = dict(positions)
        reset = "error" if positions else "earliest"
        self.consumer = client.consumer({"group.id": PLAIN_GROUP, "auto.offset.reset": reset, "session.timeout.ms": 6000,
                                         "heartbeat.interval.ms": 500})
        self.consumer.subscribe([PAYMENTS])

    def poll(self):
        records = self.consumer.consume(1000, 0)
        for record in map(checked, records):
            if record.offset() != (expected := self.positions.get(place(record), 0)):
                raise Broken(f"the group {PLAIN_GROUP} got offset {record.offset()} of {place(record)}, not {expected}")
            self.positions[place(record)] = expected + 1
        if records:
            self.consumer.commit(asynchronous=False)


class Test(streams.Test):
    def __init__(self, cluster, cleanup):
        super().__init__(cluster, cleanup)
        self.url = f"file://{self.directory / 'bucket'}"
        self.topics = {name: Topic(self.client, name, PARTITION_COUNT) for name in TOPICS}
        self.plain, self.witnesses, self.samples = None, [], defaultdict(list)
        self.accounts = []
        cleanup.callback(self.close_consumers)

    def run(self):
        self.configure("remote.storage.url", self.url)
        self.configure("log.remote.storage.enable", "true")
        self.instance = self.start_instance({"num.stream.threads": THREAD_COUNT, "repartition.purge.interval.ms": 1000})
        self.until("Streams creates its topics", lambda: set(TOPICS) <= self.client.topics().keys(), load=False)
        for topic in TOPICS:
            self.cluster.until_in_sync(topic)
        self.open_consumers({})
        self.lose_cluster("older", [])
        self.lose_cluster("newer", ["--keep-offsets", PLAIN_GROUP])
        self.finish()
        self.check_changelog()

    def lose_cluster(self, age, flags):
        say(f"a backup that is {age} than the partitions' ends")
        # New accounts, so that the figures of one loss do not include those of another.
        self.accounts = [f"{age}-{number}" for number in range(50)]
        self.fill_bucket()
        if age == "newer":
            self.stop_uploads()
        self.advance()
        self.kill_all()
        report = self.restore("--yes", *flags)
        self.cluster.start(*NODES)
        for topic in TOPICS:
            self.cluster.until_in_sync(topic)
        # librdkafka never asks for a group's coordinator again once all brokers were down; see docs/reference/kafka-apis.md.
        self.client.connect()

        ranges = {(topic["name"], one["partition"]): range(one["start_offset"], one["end_offset"])
                  for topic in report["topics"] for one in topic["partitions"]}
        committed = self.check_records(ranges, self.check_ends(ranges), report)
        announced = {group: {(one["topic"], one["partition"]): one for one in report["groups"] if one["group"] == group} for group in GROUPS}
        if not report["offsets_precede_loss"] or (report["offsets_time_ms"] < report["backup_time_ms"]) != (age == "newer"):
            raise Broken(f"the offsets are of {report['offsets_time_ms']}, and the newest backup is of {report['backup_time_ms']}")
        for group in GROUPS:
            self.check_group(group, announced[group], report["backup_time_ms" if group in flags else "offsets_time_ms"])
        self.check_plain_repeats(announced[PLAIN_GROUP])
        if age == "newer":
            check_equal("the lowered groups", report["lowered_groups"], sorted(GROUPS))
        forwarded = {tp: records for tp, records in self.witnesses[1].records.items() if tp[0] == REPARTITION}
        self.resume(committed, {group: {tp: one["resume_offset"] for tp, one in rows.items()} for group, rows in announced.items()})
        self.check_effects(committed, forwarded, announced[STREAMS_GROUP])

    def fill_bucket(self):
        """In the end, backups have stopped, and every partition's uploads have passed the last one."""
        for key in (UPLOAD_INTERVAL, BACKUP_INTERVAL):
            self.configure(key, SHORT_MS)
        self.advance()
        self.await_compaction(self.changelog)
        time_ms = self.back_up()
        self.await_report(lambda report: report["offsets_precede_loss"] and report["offsets_time_ms"] >= time_ms)

    def stop_uploads(self):
        """In the end, a backup has offsets beyond the partitions' ends."""
        self.configure(UPLOAD_INTERVAL, LONG_MS)
        for _ in range(3):
            self.advance()
        self.drain()
        self.until(f"{PLAIN_GROUP} reads all payments", self.has_plain_read_all, load=False)
        self.back_up()

    def back_up(self):
        """Ends the periodic backups. That change of a setting causes one last backup. Returns its time."""
        interval_ms = LONG_MS + self.input_count
        self.configure(BACKUP_INTERVAL, interval_ms)

        def is_backed_up(_report):
            backups = (self.directory / "bucket/metadata").iterdir()
            newest = max(path for path in backups if re.fullmatch(r"\d+-\d+", path.name))
            return re.search(f"{BACKUP_INTERVAL}..{interval_ms}".encode(), newest.read_bytes())

        self.await_report(is_backed_up)
        return self.restore()["backup_time_ms"]

    def await_report(self, condition):
        """Waits under load until a restore would announce what `condition` asks for."""
        def report_if_met():
            self.advance()
            return (report := self.restore()) and condition(report) and report

        return self.until("the bucket is up to date", report_if_met)

    def kill_all(self):
        say("killing all nodes and the applications, and wiping all disks")
        self.write_step()
        self.cluster.kill(*NODES)
        self.instance.kill()
        self.client.producer.purge()
        for node in self.cluster.nodes.values():
            shutil.rmtree(node.home)
        for witness in self.witnesses:
            witness.poll()
        self.close_consumers()
        self.outputs.pop().consumer.close()

    def restore(self, *flags):
        """Returns the command's last report. Without --yes it changes nothing, and has no report before the first backup."""
        target = ["--config", self.cluster.config_file(self.cluster.nodes[1])] if flags else ["--data-dir", self.directory / "unused"]
        words = [self.cluster.binary, "cluster", "restore", "--from", self.url, "--format", "json", *target, *flags]
        done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        if flags:
            with open(self.directory / "restore.log", "a") as log:
                log.write(done.stdout + done.stderr)
            if done.returncode:
                raise Broken(f"the restore exited with {done.returncode}: {done.stderr}")
        return json.loads(done.stdout.splitlines()[-1]) if done.stdout else None

    def check_ends(self, ranges):
        """Only the markers of transactions that the loss has torn may follow an announced end. Returns the actual ends."""
        ends = {}
        for name, topic in self.topics.items():
            self.cluster.until(lambda topic=topic: topic.open_transactions() == set(), f"the transactions of {name} do not end")
            starts = self.cluster.until(topic.start_offsets, f"{name} has no leaders")
            for partition, end in self.cluster.until(topic.end_offsets, f"{name} has no leaders").items():
                announced, marker_count_max = ranges[name, partition], 0 if name == PAYMENTS else THREAD_COUNT
                if starts[partition] != announced.start or not 0 <= end - announced.stop <= marker_count_max:
                    raise Broken(f"{name}-{partition} has {range(starts[partition], end)}, and {announced} was announced")
                ends[name, partition] = end
        return ends

    def check_records(self, ranges, ends, report):
        """Compares the restored records with those from before the loss. Returns the committed ones, by topic."""
        written, decided = self.witnesses
        committed, counts, unfinished = {}, defaultdict(Counter), defaultdict(list)
        for producer in report["torn_transactions"]:
            for one in producer["partitions"]:
                if one["unfinished_from_offset"] is not None:
                    unfinished[one["topic"], one["partition"]].append(one["unfinished_from_offset"])
        names = [producer["transactional_id"] or "" for producer in report["torn_transactions"]]
        if sum(name.startswith(f"{STREAMS_GROUP}-") for name in names) != THREAD_COUNT:
            raise Broken(f"each thread's last transactions can be torn, and the command named {names}")
        for name, topic in self.topics.items():
            committed[name], everything = topic.read(), topic.read(UNCOMMITTED)
            for tp in ((name, partition) for partition in topic.partitions):
                found, visible = ({one.offset(): content(one) for one in records if place(one) == tp}
                                  for records in (everything, committed[name]))
                announced = ranges[tp]
                if beyond := [offset for offset in found if offset not in announced]:
                    raise Broken(f"{tp} has records outside the announced {announced}: {beyond[:5]}")
                # An upload can be a little ahead of a consumer.
                end, decided_end = min(announced.stop, written.end(tp)), min(announced.stop, decided.end(tp))
                expected = {offset: record for offset, record in written.below(tp, end).items() if offset >= announced.start}
                were_visible = {offset: record for offset, record in decided.below(tp, end).items() if offset >= announced.start}
                if name == CHANGELOG:
                    expected = without_compacted(expected, found, were_visible)
                check_equal(f"{tp}", sorted(item for item in found.items() if item[0] < end), sorted(expected.items()))
                if aborted := [offset for offset in visible if offset < decided_end and offset not in were_visible]:
                    raise Broken(f"{tp} shows aborted records: {aborted[:5]}")
                torn = [offset for offset in were_visible if offset in found and offset not in visible]
                if any(offset < min(unfinished[tp], default=end) for offset in torn):
                    raise Broken(f"{tp} hides the committed records {torn[:5]}, and {unfinished[tp]} were announced")
                # A transaction that was open at the backup gets a marker too, even if all of its records are lost.
                if ends[tp] - announced.stop < len(unfinished[tp]):
                    raise Broken(f"{tp} has got {ends[tp] - announced.stop} markers for the unfinished transactions {unfinished[tp]}")
                counts[name].update(intact=len(expected), unseen=len(found) - len(expected), torn=len(torn),
                                    lost=sum(offset >= announced.stop for offset in written.records[tp]))
            say(f"{name}: " + ", ".join(f"{count} {kind}" for kind, count in counts[name].items()))
        if not sum(count["lost"] for count in counts.values()) or not counts[PAYMENTS]["intact"]:
            raise Broken("the test needs both lost and restored records")
        return committed

    def check_group(self, group, announced, time_ms):
        """The group resumes as announced: where it was at `time_ms`, or at the nearest restored offset."""
        samples = self.samples.pop(group)
        before = [sample.offsets for sample in samples if sample.ended_ms < time_ms][-1]
        after = next(sample.offsets for sample in samples if sample.began_ms > time_ms)
        offsets = self.cluster.until(lambda: self.committed(group), f"{group} has no offsets")
        check_equal(f"the offsets of {group}", offsets.items(), {tp: one["resume_offset"] for tp, one in announced.items()}.items())
        check_equal(f"the partitions of {group}", sorted(offsets), sorted(before))
        for tp, one in announced.items():
            offset, end = one["skipped"]["start"], one["maybe_read_again"]["end"]
            if not min(before[tp], end) <= offset <= after[tp]:
                raise Broken(f"{group} is set to offset {offset} of {tp}, not between {before[tp]} and {after[tp]}")
            if group == STREAMS_GROUP and not one["earlier_output_restored"]:
                raise Broken(f"{group} may have lost output of {tp}")
        for topic in sorted({topic for topic, _ in announced}):
            counts = (f"{sum(len(span(one, kind)) for tp, one in announced.items() if tp[0] == topic)} {kind}" for kind in KINDS)
            say(f"announced for {group} in {topic}: {', '.join(counts)}")

    def check_plain_repeats(self, announced):
        """The announcement lies around the position that the group's member really had."""
        for tp, one in announced.items():
            known_end = max((span(one, kind).stop for kind in ("read_again", "read_and_lost") if span(one, kind)), default=0)
            if span(one, "skipped") or self.plain.positions[tp] < max(known_end, one["resume_offset"]):
                raise Broken(f"{PLAIN_GROUP} had read {tp} up to {self.plain.positions[tp]}, and the command announced {one}")

    def resume(self, committed, offsets):
        """The restored changelog, the unread restored input and the new input together determine every further output."""
        self.output = self.watch(self.client, BALANCES, PARTITION_COUNT)
        for _, _, key, value in map(fields, committed[BALANCES]):
            self.output.expect(key, value)
        self.balances = {key: int(value) for key, value in last_values(committed[CHANGELOG]).items()}
        for name in (REPARTITION, PAYMENTS):
            for partition, offset, key, payment in map(fields, committed[name]):
                if offset >= offsets[STREAMS_GROUP][name, partition]:
                    self.expect(key.upper(), payment)
        self.open_consumers(offsets[PLAIN_GROUP])
        self.instance.start()
        for _ in range(3):
            self.advance()
        self.drain()
        self.until(f"{PLAIN_GROUP} reads all payments", self.has_plain_read_all, load=False)
        self.check_changelog()

    def has_plain_read_all(self):
        ends = self.topics[PAYMENTS].end_offsets() or {}
        return self.plain.positions == {(PAYMENTS, partition): end for partition, end in ends.items()}

    def check_effects(self, restored, forwarded, announced):
        """A payment has one output, except for the announced offsets. `forwarded` is the repartition topic from before the loss."""
        def is_in(tp, offset, *kinds):
            return any(offset in span(announced[tp], kind) for kind in kinds)

        accounts = {account.upper() for account in self.accounts}
        payments, outputs = ([record for record in self.topics[name].read() if record.key().decode().upper() in accounts]
                             for name in (PAYMENTS, BALANCES))
        found, kept = Counter(map(number, outputs)), Counter(map(number, restored[BALANCES]))
        again = Counter(number(record) for name in (PAYMENTS, REPARTITION) for record in restored[name]
                        if is_in(place(record), record.offset(), "read_again", "maybe_read_again"))
        skipped = {headers for tp, records in forwarded.items() for offset, (*_, headers) in records.items() if is_in(tp, offset, "skipped")}
        old = set(map(number, restored[PAYMENTS]))
        for payment in map(number, payments):
            expected = kept[payment] + again[payment] if payment in old else 1
            if found[payment] != expected or not (expected or payment in skipped):
                raise Broken(f"the payment {payment} has {found[payment]} outputs: {kept[payment]} restored, {again[payment]} announced")
        counts = Counter(min(found[number(record)], 2) for record in payments)
        say(f"as announced, of {len(payments)} payments {counts[0]} have no output and {counts[2]} have several")

    def open_consumers(self, positions):
        self.plain = PlainGroup(self.client, positions)
        self.witnesses = [Witness(list(self.topics.values()), settings) for settings in (UNCOMMITTED, {})]

    def close_consumers(self):
        for one in filter(None, [self.plain, *self.witnesses]):
            one.consumer.close()

    def check(self):
        super().check()
        for one in filter(None, [self.plain, *self.witnesses]):
            one.poll()
        for group in GROUPS:
            began_ms = now_ms()
            if offsets := self.committed(group):
                self.samples[group].append(Sample(began_ms, now_ms() + 1, offsets))

    def committed(self, group):
        """None while the group has no coordinator."""
        future = self.client.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group]
        try:
            return {(tp.topic, tp.partition): tp.offset for tp in future.result().topic_partitions}
        except KafkaException:
            return None

    def configure(self, key, value):
        self.cluster.tool("cluster", "config", "set", key, str(value))

    def write_input(self, _number):
        self.pay(self.random.choice(self.accounts))


def without_compacted(written, found, committed):
    """The records that a compacted log must have: those that it does have, and the last committed value of each key."""
    last = {key: (offset, value) for offset, (key, value, *_) in sorted(committed.items())}
    needed = {offset for offset, value in last.values() if value is not None}
    # A tombstone may go only after all earlier records of its key.
    needed |= {last[key][0] for offset, (key, *_) in committed.items() if offset in found}
    return {offset: record for offset, record in written.items() if offset in found or offset in needed}


def span(announced, kind):
    return range(announced[kind]["start"], announced[kind]["end"])


def number(record):
    """Identifies a payment, and the records that Streams derives from it."""
    return tuple(record.headers())


def place(record):
    return record.topic(), record.partition()


def content(record):
    return record.key(), record.value(), record.timestamp(), tuple(record.headers() or ())


def now_ms():
    return time.time_ns() // 1_000_000
