"""Provokes each diagnosis with librdkafka's consumers under both protocols, and finds it in every place that shows it."""

import json
import re
import threading
import time
import unittest

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.console.browser import shared_browser
from tests.console.nodes import commit, dev, start_cluster, until

PROTOCOLS = ["classic", "consumer"]
# By condition, a part of its summary.
PROBLEMS = {
    "stuck": "at offset 1 of {group}-0, read by app from 127.0.0.1",
    "not_committing": "app from 127.0.0.1 is still at offset 0 in {group}-0",
    "falling_behind": "retention overtakes it in about",
    "hot_partition": "behind on hot partition {group}-0",
    "waiting_for_member": "waiting for blocker from 127.0.0.1",
    "rebalancing_repeatedly": "at offset 1 of {group}-0: members have left and joined",
    "rewound": "by app from 127.0.0.1",
    "no_members": "wait in {group}-0",
    "beyond_end": "offset 50000",
    "lost_records": "skipped 99 deleted record(s) of {group}",
}
# Groups that must raise no alarm, and their conditions.
HARMLESS = {"steady": "keeping_up", "quiet": "no_offset", "nightly": "no_members", "tail": "not_committing"}
HARMLESS |= dict.fromkeys(["marker", "aborted", "expired"], "keeping_up")


class Loop(threading.Thread):
    """Calls `step` again and again, and `finish` at the end."""

    def __init__(self, test, step, finish=lambda: None):
        super().__init__(daemon=True)
        self.step, self.finish, self.stopped = step, finish, threading.Event()
        test.addCleanup(self.stop)
        self.start()

    def run(self):
        while not self.stopped.is_set():
            self.step()
        self.finish()

    def stop(self):
        self.stopped.set()
        self.join()


class Groups(unittest.TestCase):
    """Each group reads the topic of its own name."""

    def consumer(self, group, client="app", **settings):
        config = {"bootstrap.servers": self.node.kafka, "group.id": group, "group.protocol": group.split("-")[0], "client.id": client}
        config |= {"auto.offset.reset": "earliest", "auto.commit.interval.ms": 1_000, "log_level": 0}
        consumer = Consumer(config | {key.replace("_", "."): value for key, value in settings.items()})
        consumer.subscribe([group])
        return consumer

    def keep_polling(self, consumer, pause=0.0):
        return Loop(self, lambda: (consumer.poll(0.5), time.sleep(pause)), consumer.close)

    def having_read_one(self, group, client="app"):
        consumer = self.consumer(group, client, max_poll_interval_ms=900_000)
        self.write(group, 1)
        until(lambda: consumer.poll(0.2))
        until(lambda: consumer.committed([TopicPartition(group, 0)])[0].offset == 1)
        return consumer

    def write(self, topic, count, partition=0):
        for _ in range(count):
            self.producer.produce(topic, "x", partition=partition)
        self.producer.flush()

    def provoke(self, protocol):
        def topic(name, partition_count=1):
            self.node.api("topic/create", {"topic": f"{protocol}-{name}", "partitions": partition_count})
            return f"{protocol}-{name}"

        self.keep_polling(self.consumer(steady := topic("steady")))
        self.keep_polling(self.consumer(tail := topic("tail"), enable_auto_commit=False))
        partly = self.consumer(uncommitted := topic("not_committing", 2), enable_auto_commit=False)
        until(lambda: partly.poll(0.1) or len(partly.assignment()) == 2)
        self.write(uncommitted, 1, partition=1)
        partly.commit(offsets=[TopicPartition(uncommitted, 1, 1)], asynchronous=False)
        self.keep_polling(partly)
        self.keep_polling(self.consumer(slow := topic("falling_behind")), pause=0.5)
        self.keep_polling(self.consumer(hot := topic("hot_partition", 3)), pause=0.5)
        self.addCleanup(self.having_read_one(stuck := topic("stuck")).close)
        self.having_read_one(deserted := topic("no_members")).close()
        self.fed += [steady, tail, uncommitted, slow, hot, stuck, deserted]

        blocker = self.having_read_one(blocked := topic("waiting_for_member", 2), "blocker")
        self.keep_polling(self.consumer(blocked))
        self.addCleanup(blocker.close)

        def restart():
            consumer = self.consumer(restless, "restarter", enable_auto_commit=False)
            until(lambda: consumer.poll(0.2) or consumer.assignment())
            consumer.close()

        self.having_read_one(restless := topic("rebalancing_repeatedly")).close()
        Loop(self, restart)
        self.fed += [blocked, restless]

        self.write(rewound := topic("rewound"), 2_000)
        commit(self.node, rewound, rewound, [1_999])
        consumer = self.consumer(rewound)
        until(lambda: consumer.poll(0.2))
        # An automatic commit of the end must not follow the rewind, because librdkafka would commit no lower offset after it.
        until(lambda: consumer.committed([TopicPartition(rewound, 0)])[0].offset == 2_000)
        consumer.seek(TopicPartition(rewound, 0, 0))
        # librdkafka keeps the end as the offset to commit until it has returned a record.
        until(lambda: consumer.poll(0.2))
        consumer.commit(offsets=[TopicPartition(rewound, 0, 0)], asynchronous=False)
        self.keep_polling(consumer, pause=0.5)
        self.fed.append(rewound)

        consumer = self.having_read_one(overtaken := topic("lost_records"))
        consumer.pause(consumer.assignment())
        self.write(overtaken, 110)
        self.node.cli("topic", "trim", overtaken, "--to", "100")
        consumer.resume(consumer.assignment())
        until(lambda: consumer.poll(0.2))
        consumer.commit(asynchronous=False)
        self.keep_polling(consumer)

        commit(self.node, beyond := topic("beyond_end"), beyond, [50_000])

        self.write(quiet := topic("quiet"), 5)
        self.node.cli("group", "alter", quiet, "--set", "offsets.policy=kafka")
        self.keep_polling(self.consumer(quiet, auto_offset_reset="latest"))

        self.write(nightly := topic("nightly"), 5)
        commit(self.node, nightly, nightly, [1])
        self.fed.append(nightly)

        producer = Producer({"bootstrap.servers": self.node.kafka, "transactional.id": protocol})
        producer.init_transactions()
        producer.begin_transaction()
        producer.produce(marked := topic("marker"), "x")
        producer.produce(aborted := topic("aborted"), "x")
        producer.produce(expired := topic("expired"), "x")
        producer.commit_transaction()
        producer.begin_transaction()
        producer.produce(aborted, "x")
        producer.flush()
        producer.abort_transaction()
        for group in marked, aborted, expired:
            commit(self.node, group, group, [1])
            self.keep_polling(self.consumer(group, enable_auto_commit=False))
        self.expired.append(expired)

    def test_each_diagnosis_is_the_same_everywhere(self):
        heartbeats = [f"--set=group.consumer.{bound}heartbeat.interval.ms=1000" for bound in ("min.", "")]
        self.node = node = dev(self.addCleanup, *heartbeats)
        self.producer, self.fed, self.expired = Producer({"bootstrap.servers": node.kafka}), [], []
        Loop(self, lambda: ([self.write(topic, 10) for topic in list(self.fed)], time.sleep(0.5)))
        for protocol in PROTOCOLS:
            self.provoke(protocol)

        problems = {f"{protocol}-{condition}": condition for protocol in PROTOCOLS for condition in PROBLEMS}
        harmless = {f"{protocol}-{name}": condition for protocol in PROTOCOLS for name, condition in HARMLESS.items()}
        expected = {group: (condition, group in problems) for group, condition in (problems | harmless).items()}
        listed = {}

        def differences():
            listed.update((one["group"], one["diagnosis"]) for one in json.loads(node.cli("group", "list", "--format=json")))
            return {group: one for group, one in listed.items() if (one["condition"], one["is_problem"]) != expected[group]}

        until(lambda: time.sleep(1) or not differences(), differences)
        for topic in self.expired:
            node.cli("topic", "trim", topic, "--to", "2")
        for group, condition in problems.items():
            self.assertIn(PROBLEMS[condition].format(group=group), listed[group]["summary"])
            self.assertTrue(listed[group]["remedy"])

        def warned():
            return set(re.findall(r"^warn +groups +group ([\w-]+):", node.cli("doctor"), re.MULTILINE))

        def exported():
            return dict(re.findall(r'^thalweg_group_problem\{group="(.*)",condition="(.*)"\} 1$', metrics(), re.MULTILINE))

        def metrics():
            return node.request("/metrics/topic").text

        until(lambda: warned() == set(problems), warned)
        until(lambda: exported() == problems, exported)
        self.assertIn('thalweg_group_deleted_records{group="classic-lost_records",topic="classic-lost_records"} 99', metrics())
        self.assertIn('thalweg_group_partitions_without_offset{group="classic-quiet",topic="classic-quiet"} 1', metrics())
        self.assertNotIn('thalweg_group_lag_seconds{group="classic-quiet"', metrics())

        def describe(group):
            return json.loads(node.cli("group", "describe", group, "--format=json"))[0]

        quiet, overtaken = describe("consumer-quiet"), describe("consumer-lost_records")
        self.assertEqual((quiet["total_lag"], quiet["lag_from_log_start"], quiet["keeping_up"]), (5, True, False))
        self.assertEqual((overtaken["total_lag"], overtaken["deleted_unread"], overtaken["keeping_up"]), (0, 99, False))

        # The console capitalizes a summary.
        page = shared_browser()
        page.open(node, "groups")
        page.see(*(PROBLEMS[condition].format(group=group)[1:] for group, condition in problems.items()))
        page.check("diagnoses")
        for condition, summary in PROBLEMS.items():
            page.open(node, "groups", group := f"consumer-{condition}")
            page.see(summary.format(group=group)[1:], within=".fault")
        page.see("Deleted unread\n99", "Skipped deleted records: app from 127.0.0.1")
        page.open(node, "groups", "classic-rebalancing_repeatedly")
        until(lambda: page.run("return document.querySelector('.plot .mark[title*=\"left: restarter\"]')"), page.text)
        page.check("timeline")
        for group in self.expired:
            self.assertEqual(describe(group)["diagnosis"]["condition"], "keeping_up")

    def test_the_timeline_is_logged_and_outlives_each_leader(self):
        nodes = start_cluster(self.addCleanup)
        self.node = nodes[0]
        self.node.cli("topic", "create", "classic-g", "-p3", "-r3")
        self.producer = Producer({"bootstrap.servers": self.node.kafka})
        self.having_read_one("classic-g", "worker").close()
        self.node.cli("group", "seek", "classic-g", "-t", "classic-g", "--to", "0")

        def timeline(node):
            response = node.request("/api/v1/group/explain?group=classic-g")
            return response.status == 200 and [one["summary"] for one in json.loads(response.text)["data"]["timeline"]]

        expected = ["moved back: classic-g-0 from offset 1 to 0", "became empty"]
        expected += [f"{kind}: worker from 127.0.0.1" for kind in ("left", "joined")]
        self.assertEqual(timeline(self.node), expected)
        self.assertRegex("".join(node.output() for node in nodes), r'group="classic-g" event="left" client="worker"')

        for lag in (4, 7):
            # Each partition's leader copies the timeline with the report that tells the coordinator of its record.
            for partition in range(3):
                self.write("classic-g", 1, partition)
            (leader,) = [node for node in nodes if "\nthalweg_coordinator_leader 1" in node.request("/metrics").text]
            until(lambda lag=lag: self.node.api("group/list")["data"][0]["diagnosis"]["lag"] == lag)
            leader.stop().start(*leader.flags).wait()
            until(lambda: timeline(self.node) == expected, lambda: timeline(self.node))
