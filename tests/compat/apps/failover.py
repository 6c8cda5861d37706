"""Fails over and back twice between two secured clusters, with the commands of docs/operate/standby.md."""

import json
import os
import subprocess
import time
from pathlib import Path

from tests.chaos.cluster import NODES, Broken, say
from tests.compat.apps.manual import Manual
from tests.compat.apps.mirror import committed
from tests.compat.apps.scenario import Scenario
from tests.compat.apps.secured_cluster import SecuredCluster
from tests.compat.apps.shop import INVOICES, JOBS, ORDERS, PARTITION_COUNT, TOPICS, Shop
from tests.compat.apps.topics import Client, Topic, check_equal

JSON = ("--format", "json")
WAITING_COUNT = 30
# A promotion takes younger reports of the source for current.
REPORT_AGE_S = 3.5


class Test(Scenario):
    """`self.cluster` is the standby `west`, which runs throughout."""

    CLUSTER = SecuredCluster

    def __init__(self, cluster, cleanup):
        super().__init__(cluster, cleanup, cluster.settings("admin"))
        (self.directory / "east").mkdir()
        self.east = SecuredCluster(self.directory / "east", properties=cluster.properties)
        self.east.found()
        cleanup.callback(self.east.close)
        self.sites = {"east": self.east, "west": cluster}
        self.admins = {"east": Client(self.east.brokers, self.east.settings("admin")), "west": self.client}
        self.manual = Manual("operate/standby.md", {"thalweg": [cluster.binary]})
        for name, site in self.sites.items():
            self.manual.values |= {f"{name}-1:9092": [site.brokers], f"{name}.properties": [site.login_file("link")]}
        self.shop, self.has_load, self.fields = Shop(), False, {}
        cleanup.callback(self.shop.stop)

    def run(self):
        self.set_up()
        for is_cut_off in (True, False):
            losses = self.fail_over(is_cut_off)
            report = self.reverse(losses, is_cut_off)
            self.fail_back()
            self.replay(report)
        self.catch_up("east")
        self.until_copied()
        for site in self.sites:
            self.check_records(site)
            self.check_schemas(site)
            self.until_done(site, "cluster health")
        self.manual.check_all_used()

    def set_up(self):
        for name, site in self.sites.items():
            self.execute([site.binary, "profile", "create", name, "-b", site.brokers, "--admin-dir", site.secrets])
            self.until_done(name, "topic create ready --if-not-exists -r 3")
            self.documented("user create link", "--password-file", site.password_file, "--profile", name)
            self.tool(name, "user create shop --password-file", site.password_file)
            for resource in ("--topic", "--group"):
                self.documented(f"acl add .* {resource}", "--profile", name)
        for topic in TOPICS:
            self.tool("east", f"topic create {topic} -p {PARTITION_COUNT}")
        # Only the link brings these to the standby.
        self.tool("east", "acl add --principal shop --operation read --operation write --topic orders --prefixed")
        self.tool("east", "acl add --principal shop --operation all --group billing --group workers --transactional-id billing")
        self.tool("east", "group alter workers --set share.auto.offset.reset=earliest")
        self.start_shop("east")
        self.documented("link create")
        self.documented("link status")

    def fail_over(self, is_cut_off):
        """Kills the primary in a transaction. With `is_cut_off`, the standby lacks records, a commit and a schema."""
        shop = self.shop
        floor, finished = dict(shop.positions), set(shop.finished_jobs)
        # A poll that brings the second offsets began after all that came before the first.
        for _ in range(2):
            self.advance()
            self.until_offsets_copied(dict(shop.positions))
        if is_cut_off:
            self.open_transaction()
            self.until_copied()
            self.tool("west", "link pause from-east")
            self.until("the copy stops", self.is_standby_behind)
            shop.commit_billing()
            self.evolve_schema("east")
            self.advance()
        self.open_transaction()
        say("killing the primary")
        self.east.kill(*NODES)
        shop.stop()
        time.sleep(REPORT_AGE_S)
        losses = json.loads(self.documented("link promote from-east", "--yes", *JSON))["lost"]
        resumed = self.until("the standby has offsets", lambda: committed(self.admins["west"], "billing", ORDERS))
        is_announced = losses["groups_doubt"] or any(group["group"] == "billing" for group in losses["groups"])
        lowest = floor if is_announced else shop.positions
        if not all(lowest[partition] <= resumed[partition] <= offset for partition, offset in shop.positions.items()):
            raise Broken(f"billing resumes at {resumed}, expected from {lowest} to {shop.positions}")
        shop.positions, shop.finished_jobs = resumed, finished
        self.start_shop("west")
        return losses

    def reverse(self, losses, must_lose):
        """The old primary returns. What it sets aside must be all that the standby lacks, and within the announced `losses`."""
        self.east.start_dead()
        self.admins["east"].connect()
        self.until_done("east", "cluster health")
        self.documented("txn abort", "--yes")
        plan = json.loads(self.documented("link reverse from-west .* --dry-run", *JSON))
        report = json.loads(self.documented("link reverse from-west .* --set-aside", "--yes", *JSON))
        lost = {topic: [record for file in self.files(report, topic) for record in saved(file)] for topic in TOPICS}
        counts = {topic: len(records) for topic, records in lost.items()}
        if {plan["set_aside_count"], report["set_aside_count"]} != {sum(counts.values())} or (must_lose and 0 in counts.values()):
            raise Broken(f"the files have {counts} records; the dry run: {plan}; the report: {report}")
        for topic, records in lost.items():
            for record in records:
                if self.shop.written[topic].pop(record["key"], None) != (record["partition"], record["offset"]):
                    raise Broken(f"set aside, but never acknowledged there: {record}")
                if not covers(losses, record):
                    raise Broken(f"the promotion did not announce the loss of {record}")
        self.catch_up("west")
        self.check_records("west")
        say(f"lost and set aside: {counts}")
        return report

    def fail_back(self):
        """Orders and jobs are waiting when the applications move."""
        self.shop.stop()
        self.shop.sell(WAITING_COUNT)
        promotion = json.loads(self.documented("link promote from-west", *JSON))
        if not promotion["complete"]:
            raise Broken(f"the failback is not complete: {promotion}")
        self.check_records("east")
        self.start_shop("east")
        report = json.loads(self.documented("link reverse from-east", "--yes", *JSON))
        partitions = [partition for topic in report["topics"] for partition in topic["partitions"]]
        if len(partitions) != len(TOPICS) * PARTITION_COUNT or any(one["kept_end_offset"] != one["end_offset"] for one in partitions):
            raise Broken(f"the standby does not keep its logs: {report}")

    def replay(self, report):
        keys = set()
        for file in self.files(report, ORDERS):
            self.manual.values["FILE"] = [file]
            self.documented("topic produce")
            keys |= {record["key"] for record in saved(file)}
        places = dict(self.places("east", ORDERS))
        self.shop.written[ORDERS] |= {key: places.get(key) for key in keys}

    def files(self, report, name):
        return [self.directory / one["file"] for topic in report["topics"] if topic["name"] == name
                for one in topic["partitions"] if one["file"]]

    def start_shop(self, site):
        self.evolve_schema(site)
        self.shop.start(Client(self.sites[site].brokers, self.sites[site].settings("shop")))
        self.advance()
        say(f"the applications run at {site}")

    def evolve_schema(self, site):
        """All versions have the same encoding, so only the field's name shows a wrong one."""
        field, file = f"field{len(self.fields)}", self.directory / "order.avsc"
        file.write_text(json.dumps({"type": "record", "name": "Order", "fields": [{"name": field, "type": "string", "default": ""}]}))
        schema_id = json.loads(self.until_done(site, "schema register orders-value", file, *self.registry(site), *JSON))["id"]
        if schema_id in self.fields:
            raise Broken(f"{site} issued the schema id {schema_id} again")
        self.fields[schema_id], self.shop.schema_id = field, schema_id

    def registry(self, site):
        return "--schema-registry", f"https://{self.sites[site].registry}"

    def write_input(self, number):
        self.shop.step()

    def write_step(self):
        if self.has_load:
            self.write_input(0)

    def advance(self):
        """Turns the load on."""
        shop, self.has_load = self.shop, True
        positions, job_count = dict(shop.positions), len(shop.seen_jobs)
        self.until("the applications make progress", lambda: len(shop.seen_jobs) > job_count
                   and all(shop.positions[partition] > offset for partition, offset in positions.items()))

    def open_transaction(self):
        self.has_load = False
        self.shop.sell(4)
        self.until("billing has orders", self.shop.begin_billing)

    def catch_up(self, site):
        """Turns the load off."""
        shop, self.has_load = self.shop, False
        last_jobs = set(sorted(shop.written[JOBS], key=int)[-PARTITION_COUNT:])

        def is_done():
            shop.process()
            return shop.positions == self.topic(site, ORDERS).end_offsets() and last_jobs <= shop.seen_jobs

        self.until("every order is billed and the last jobs are done", is_done)
        if skipped := sorted(place for key, place in shop.written[JOBS].items() if key not in shop.seen_jobs):
            say(f"waiting for the jobs at {skipped}")
        self.until("every job is done", lambda: is_done() and shop.written[JOBS].keys() <= shop.seen_jobs)

    def is_standby_behind(self):
        self.shop.sell(6)
        ends = [(self.topic("east", name).end_offsets(), self.topic("west", name).end_offsets()) for name in (ORDERS, JOBS)]
        return all(east and west and all(east[partition] > west[partition] + 10 for partition in east) for east, west in ends)

    def until_offsets_copied(self, positions):
        def are_copied():
            copied = committed(self.admins["west"], "billing", ORDERS) or {}
            return all(copied.get(partition, -1) >= offset for partition, offset in positions.items())

        self.until("the standby has the offsets of billing", are_copied)

    def until_copied(self):
        def is_copied(name):
            return (ends := self.topic("east", name).end_offsets()) and ends == self.topic("west", name).end_offsets()

        self.until("the standby has all records", lambda: all(map(is_copied, TOPICS)))

    def check_records(self, site):
        self.until("all transactions end", lambda: self.topic(site, INVOICES).open_transactions() == set())
        for name in TOPICS:
            check_equal(f"{name} at {site}", self.places(site, name), sorted(self.shop.written[name].items()))

    def check_schemas(self, site):
        lines = self.tool(site, "topic consume orders -e --json --decode=value", *self.registry(site)).splitlines()
        found = sorted((record["key"], json.dumps(record.get("payload"))) for record in map(json.loads, lines))
        expected = sorted((key, json.dumps({self.fields[self.shop.schema_ids[key]]: key})) for key in self.shop.written[ORDERS])
        check_equal(f"decoded orders at {site}", found, expected)
        say(f"{site} decodes {len(found)} orders of {len(self.fields)} schemas")

    def topic(self, site, name):
        return Topic(self.admins[site], name, PARTITION_COUNT)

    def places(self, site, name):
        return sorted((record.key().decode(), (record.partition(), record.offset())) for record in self.topic(site, name).read())

    def documented(self, pattern, *more):
        say(pattern)
        return self.execute([*self.manual.command(pattern), *more])

    def tool(self, site, line, *more, check=True):
        return self.execute([self.cluster.binary, *line.split(), *more, "--profile", site], check)

    def until_done(self, site, line, *more):
        def attempt():
            output = self.tool(site, line, *more, check=False)
            return output is not None and [output]

        return self.until(f"`{line}` succeeds at {site}", attempt)[0]

    def execute(self, words, check=True):
        """The output of a command, or None if it fails and may. The load goes on meanwhile."""
        out, err, line = self.directory / "out", self.directory / "err", " ".join(map(str, words))
        with out.open("w") as stdout, err.open("w") as stderr:
            process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, cwd=self.directory,
                                       env={**os.environ, "XDG_CONFIG_HOME": str(self.directory)})
        self.cleanup.callback(process.kill)
        self.until(f"`{line}` ends", lambda: process.poll() is not None)
        if process.returncode and check:
            raise Broken(f"`{line}` exited with {process.returncode}:\n{out.read_text()}{err.read_text()}")
        return None if process.returncode else out.read_text()


def saved(file: Path):
    return [json.loads(line) for line in file.read_text().splitlines()]


def covers(losses, record):
    def of_partition(kind):
        return [one for one in losses[kind] if (one["topic"], one["partition"]) == (record["topic"], record["partition"])]

    return of_partition("open_transactions") or any(one["from_offset"] <= record["offset"] for one in of_partition("records"))
