"""Secured nodes. Their private listener has a super user, so any request with the node's rights would succeed."""

import json
import re
import socket
import unittest
from pathlib import Path

from confluent_kafka import Consumer

from tests.console.browser import Keys, shared_browser
from tests.console.nodes import Node, commit, start_cluster, until

PASSWORD = "correct horse"
HOLD_RIGHTS = """
    const [send, released] = [fetch, new Promise((resolve) => (window.releaseRights = resolve))];
    window.fetch = (url, request) => (url.includes("cluster/rights") ? released.then(() => send(url, request)) : send(url, request));"""


class Login(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        flags = ["--set", "authorizer.enable=true", "--set", "super.users=User:ANONYMOUS;User:admin"]
        cls.node = node = start_cluster(cls.addClassCleanup, *flags, secured="SASL_PLAINTEXT")[0]
        for user in ["admin", "alice", "local", "watcher", "<b>x</b>"]:
            node.cli("user", "create", user, "--password-stdin", stdin=PASSWORD)
        node.cli(*"acl add --principal alice --consumer --topic public --group readers".split())
        node.cli(*"acl add --principal local --operation read --topic secret --host 127.0.0.1".split())
        node.cli(*"acl add --principal watcher --operation describe --topic public --group readers".split())
        for topic in ["public", "secret"]:
            node.cli("topic", "produce", topic, stdin=f"{topic} record\n")
            commit(node, "readers", topic, [0])

    def log_in(self, user):
        return {"Authorization": "Bearer " + self.node.api("login", {"user": user, "password": PASSWORD})["data"]["token"]}

    def test_every_route_needs_a_session(self):
        ended = self.log_in("admin")
        self.node.api("topic/list", headers=ended)
        self.node.api("logout", {}, ended)
        routes = re.findall(r"^\| `(GET|POST) (\w+/\S+)`", Path("../../docs/reference/http-api.md").read_text(), re.M)
        self.assertGreater(len(routes), 25)
        for method, route in routes:
            for headers in [{}, ended]:
                self.assertEqual(self.node.status(route, {} if method == "POST" else None, headers), 401, route)

    def test_one_address_cannot_block_the_logins_of_others(self):
        head = b"POST /api/v1/login HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 9\r\n"
        for _ in range(4):
            stalled = self.enterContext(socket.create_connection(("127.0.0.1", self.node.port), 60, ("127.0.0.3", 0)))
            stalled.sendall(head + b"Expect: 100-continue\r\n\r\n")
            self.assertIn(b"100 Continue", stalled.recv(100))
        self.assertEqual(self.node.status("login", {}, source="127.0.0.3"), 429)
        self.log_in("alice")

    def test_the_acls_of_the_user_apply(self):
        node, admin, alice = self.node, self.log_in("admin"), self.log_in("alice")
        for user, lag in [(admin, 2), (alice, 1)]:
            # The history is empty while the brokers' first samples lie in different minutes.
            samples = until(lambda user=user: node.api("group/lag-history", headers=user, group="readers")["data"])
            self.assertEqual(samples[-1]["records"], lag)
        self.assertEqual(list(node.api("topic/usage", headers=alice)["data"]), ["public"])
        self.assertEqual(node.api("group/lags", headers=alice)["data"]["readers"]["records"], 1)
        reads = "cluster/health cluster/brokers cluster/coordinators cluster/throughput rebalance/plan user/list acl/list"
        for route in [*reads.split(), "group/lag-history?group=other", "cluster/config/list", "group/list?topic=secret", "topic/why-kept?topic=secret"]:
            self.assertEqual(node.status(route, headers=alice), 403, route)
        for route in ["quota/list", "quota/throttled", "limit/list"]:
            self.assertIn("only what applies to you", node.api(route, headers=alice)["notes"][0], route)
        for route, body in {
            "topic/consume": {"topic": "secret"},
            "topic/produce": {"topic": "public", "value": "x"},
            "topic/delete": {"topic": "public"},
            "broker/drain": {"broker": 1},
            "rebalance/cancel": {},
            "topic/download": {"topic": "secret"},
            "topic/add-partitions": {"topic": "public", "to": 99},
            "group/delete": {"group": "readers"},
            "group/pause": {"group": "readers"},
            "group/resume": {"group": "readers"},
            "group/remove-member": {"group": "other", "member": "m"},
            "cluster/config/set": {"set": "log.retention.ms=7d"},
            "user/create": {"user": "eve", "password": PASSWORD},
            "user/set-password": {"user": "admin", "password": PASSWORD},
            "user/delete": {"user": "local"},
            "acl/add": {"principal": "alice", "cluster": True, "operation": "all"},
            "acl/delete": {"principal": "watcher"},
            "quota/set": {"user": "admin", "produce": 1},
            "quota/delete": {"user": "alice"},
        }.items():
            self.assertEqual(node.status(route, body, alice), 403, route)

    def test_describe_shows_the_lag_but_no_record(self):
        watcher = self.log_in("watcher")
        self.assertEqual(self.node.api("group/describe", headers=watcher, group="readers")["data"][0]["total_lag"], 1)
        self.assertEqual(self.node.api("group/list", headers=watcher, topic="public")["data"][0]["lag"], 1)
        for route in ["topic/consume", "topic/download"]:
            self.assertEqual(self.node.status(route, {"topic": "public"}, watcher), 403)

    def test_removing_a_member_needs_read_on_its_group(self):
        config = {"bootstrap.servers": self.node.kafka, "group.id": "guarded", "group.instance.id": "worker", "log_level": 0}
        self.node.cli(*"acl add --principal watcher --operation describe --group guarded".split())
        self.node.cli(*"acl add --principal alice --operation read --group guarded".split())
        consumer = Consumer(config)
        consumer.subscribe(["public"])
        until(lambda: consumer.poll(0.2) or consumer.assignment())
        # A static member stays in its group when it closes.
        consumer.close()
        for user, status in [("watcher", 403), ("alice", 200)]:
            body = {"group": "guarded", "member": "worker"}
            self.assertEqual(self.node.status("group/remove-member", body, self.log_in(user)), status, user)
        self.node.cli("group", "delete", "guarded")

    def test_an_acl_for_the_host_of_the_node_gives_nothing_to_other_hosts(self):
        local = self.log_in("local")
        for source, status in [("127.0.0.1", 200), ("127.0.0.2", 403)]:
            self.assertEqual(self.node.status("topic/consume", {"topic": "secret"}, local, source=source), status)

    def test_a_node_with_only_tls_serves_the_console_beyond_loopback(self):
        page, node = shared_browser(), Node()
        self.addCleanup(node.start("--secure", "--listen", node.kafka, verb="dev", host="0.0.0.0").kill)
        until(lambda: re.search("web console +https://", node.log.read_text()), node.log.read_text)
        password = Path(node.directory.name, "data/security/admin.password")
        node.url = node.url.replace("http:", "https:")
        page.open(node)
        page.type(user="admin", password=password.read_text().strip() + Keys.ENTER)
        page.see("The cluster is healthy", "In sync")
        page.check("secure-overview")
        commands = page.text(".command code")
        self.assertNotIn(node.directory.name, commands)
        node.paste(f"THALWEG_TLS_CA={password.with_name('ca.pem')} {commands.splitlines()[0]} --sasl-password-file {password}")

    def test_pages_show_what_the_user_may_see(self):
        page = shared_browser()
        page.open(self.node)
        page.type(user="alice", password="wrong" + Keys.ENTER)
        page.see("Wrong user name or password")
        page.check("login")
        page.keys(PASSWORD, Keys.ENTER)
        page.see("public", "topic list")
        self.assertEqual(page.text("aside nav").split(), ["Topics", "Schemas", "Groups", "Transactions"])
        page.check("denied-overview")
        for path, text in {"topics": "public", "topics/public": "public record", "topics/public/partitions": "End offset", "groups/readers": "Committed"}.items():
            page.open(self.node, *path.split("/"))
            page.see(text)
            self.assertNotIn("secret", page.text())
        for path in ["topics/secret", "topics/public/configuration", "rebalance", "brokers/1", "access"]:
            page.open(self.node, *path.split("/"))
            page.see("Access denied")
            page.check("denied-" + path.split("/")[-1])
        page.press("Log out")
        page.type(user="admin", password=PASSWORD + Keys.ENTER)
        page.see("<b>x</b>", "User:alice", "--sasl-user admin")
        page.check("access")
        until(lambda: re.search("console_login.*User:admin", self.node.log.read_text()))
        self.assertNotIn(PASSWORD, self.node.log.read_text())
        self.node.api("logout", {}, {"Authorization": "Bearer " + page.run("return localStorage['thalweg.token']")})
        page.keys("gt")
        page.see("Log in as a Kafka user")

    def test_users_and_acls_are_edited(self):
        page, node, name = shared_browser(), self.node, "-<b>bob's</b>"

        def can_read(password):
            reply = node.request("/api/v1/login", {"user": name, "password": password})
            token = json.loads(reply.text).get("data", {}).get("token")
            return node.status("topic/consume", {"topic": "public"}, {"Authorization": f"Bearer {token}"}) == 200

        page.open(node, "access")
        page.type(user="admin", password=PASSWORD + Keys.ENTER)
        page.press("Create user")
        page.type(user=name, password="first secret", confirm="other" + Keys.ENTER)
        page.see("thalweg user create", "--password-file", within="dialog")
        self.assertNotIn("bob", node.cli("user", "list"))
        page.type(confirm="first secret")
        page.check("create-user")
        page.confirm("Create")
        page.press("Add ACLs")
        page.type(principal=name, topic="pub", group="read")
        page.press("prefixed", " ")
        page.see("Describe\tTopic\tpub\tPrefixed", "--consumer", within="dialog")
        page.check("add-acls")
        page.confirm("Add")
        until(lambda: can_read("first secret"))
        page.press("Add ACLs")
        page.choose("permission", "Deny")
        page.choose("role", "Chosen operations")
        page.type(principal=name, name="public")
        page.press("Read", " ")
        page.see("--operation Read --deny", "overrides every Allow", within="dialog")
        page.check("add-deny")
        page.confirm("Add")
        until(lambda: not can_read("first secret"))
        page.press(f"Set the password of {name}")
        page.type(password="second secret", confirm="second secret")
        page.confirm("Set password")
        page.press(f"Delete Deny Read on public for User:{name}")
        page.see("thalweg acl delete", within="dialog")
        page.check("delete-acl")
        page.confirm("Delete")
        until(lambda: can_read("second secret"))
        page.press(f"Delete user {name}")
        page.see("no longer be able to log in", within="dialog")
        page.check("delete-user")
        page.confirm("Delete")
        until(lambda: not can_read("second secret"))
        self.assertNotRegex(node.log.read_text() + page.text(), "(first|second) secret")
        page.press("Delete user admin")
        page.see("This is your own user", within="dialog")
        page.confirm("Close")
        page.press("Log out")
        # The page opens without the rights after two seconds, and leaves the denied address when they arrive.
        page.run(HOLD_RIGHTS)
        page.type(user="watcher", password=PASSWORD + Keys.ENTER)
        page.see("Access denied")
        page.run("releaseRights()")
        page.see("topic list")
        page.press("Log out")
        page.see("Log in as a Kafka user")
