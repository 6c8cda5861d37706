"""People whose rights come from the groups in their access tokens. The browser adds the token, as a login proxy would."""

import base64
import json
import re
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from tests.console.browser import shared_browser
from tests.console.nodes import commit, start_cluster, until

TOPIC_ACTIONS = ["Delete topic", "Delete records", "Add partitions", "Produce a record"]
TABS = ["Records", "Partitions", "Consumers", "Clients", "Schemas", "Configuration", "Retention"]


def encode(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Teams(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="thalweg-")))
        cls.key, keys = directory / "key", directory / "jwks.json"
        subprocess.run(["openssl", "genrsa", "-out", cls.key, "2048"], check=True, capture_output=True)
        modulus = subprocess.check_output(["openssl", "rsa", "-in", cls.key, "-noout", "-modulus"], text=True).split("=")[1]
        keys.write_text(json.dumps({"keys": [{"kty": "RSA", "n": encode(bytes.fromhex(modulus)), "e": "AQAB"}]}))
        oauth = [f"jwks.endpoint.url=file:{keys}", "expected.issuer=issuer", "expected.audience=kafka", "groups.claim.name=groups"]
        settings = ["authorizer.enable=true", "super.users=User:ANONYMOUS", "sasl.enabled.mechanisms=OAUTHBEARER"]
        settings += [f"sasl.oauthbearer.{setting}" for setting in oauth]
        cls.nodes = start_cluster(cls.addClassCleanup, *[f"--set={setting}" for setting in settings], secured="SASL_PLAINTEXT")
        cls.node = node = cls.nodes[0]
        for grant in [
            "shop --operation all --topic shop. --group shop. --prefixed",
            "viewers --operation describe --topic shop. --group shop. --prefixed",
            "on-call --operation describe,describe-configs --topic * --group * --cluster",
            "on-call --operation describe --transactional-id *",
            "auditors --operation describe --topic shop.orders --cluster",
        ]:
            node.cli(*f"acl add --principal Group:{grant}".split())
        for team in ["shop", "bank"]:
            node.cli("topic", "produce", f"{team}.orders", stdin="first record\n")
            commit(node, f"{team}.billing", f"{team}.orders", [0])

    def sign_on(self, user, group, seconds=600):
        claims = {"iss": "issuer", "aud": "kafka", "sub": user, "groups": [group], "exp": int(time.time()) + seconds}
        message = ".".join(encode(json.dumps(part).encode()) for part in [{"alg": "RS256"}, claims])
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", self.key], input=message.encode())
        page = shared_browser()
        command = page.driver.execute_cdp_cmd
        command("Network.enable", {})
        command("Network.setExtraHTTPHeaders", {"headers": {"Authorization": f"Bearer {message}.{encode(signature)}"}})
        self.addCleanup(command, "Network.setExtraHTTPHeaders", {"headers": {}})
        self.addCleanup(page.driver.get, "about:blank")
        return page

    def visit(self, page, path, text):
        """Returns the visible buttons and tabs."""
        page.open(self.node, *path.split("/"))
        page.see(text)
        page.check("team-" + path.replace("/", "-"))
        return page.run("return [...document.querySelectorAll('main button:not(thead *), .tabs a')].filter(e => e.checkVisibility()).map(e => e.textContent)")

    def assert_no_denial(self, user):
        log = "".join(node.log.read_text() for node in self.nodes)
        self.assertRegex(log, f"console_login.*User:{user}")
        self.assertEqual(re.findall(f'.*"denied".*User:{user}.*', log), [])

    def test_an_owner_sees_the_sizes_of_its_topics_and_all_their_actions(self):
        page = self.sign_on("ann", "shop")
        self.assertIn("Create topic", self.visit(page, "topics", "shop.orders"))
        self.assertRegex(page.text("tbody"), r"\d+ B\t.*B/s")
        self.assertNotRegex(page.text(), "bank|Log out")
        self.assertIn("--oauth-token-file", page.text(".command"))
        self.assertLessEqual({*TOPIC_ACTIONS, *TABS}, set(self.visit(page, "topics/shop.orders", "first record")))
        self.assertIn("Edit", self.visit(page, "topics/shop.orders/configuration", "retention.ms"))
        self.assertLessEqual({"Delete group", "Reset offsets", "Pause"}, set(self.visit(page, "groups/shop.billing", "Committed")))
        for path in ["topics/shop.orders/consumers", "topics/shop.orders/retention", "groups", "schemas", "transactions"]:
            self.visit(page, path, "ann")
        self.visit(page, "topics/shop.orders/clients", "Writer")
        self.assert_no_denial("ann")

    def test_an_owner_sees_its_full_limit(self):
        self.node.cli(*"limit set shop --prefix shop. --partitions 50 --bytes 1".split())
        self.addCleanup(self.node.cli, *"limit delete shop".split())
        page = self.sign_on("amy", "shop")
        self.visit(page, "topics", "Limit shop is full")
        self.assertNotIn("Healthy", page.text())
        self.visit(page, "topics/shop.orders", "of 1 B Full: records are refused")
        page.press("Produce a record")
        page.see("its limit shop is full", within="dialog")
        self.assert_no_denial("amy")

    def test_a_viewer_is_offered_no_change_and_no_record(self):
        page = self.sign_on("bob", "viewers")
        offered = set()
        for path, text in {"topics": "shop.orders", "topics/shop.orders": "End offset", "topics/shop.orders/schemas": "no subjects", "schemas": "No subjects", "groups/shop.billing": "Committed"}.items():
            offered.update(self.visit(page, path, text))
        hidden = {*TOPIC_ACTIONS, "Records", "Clients", "Configuration", "Retention", "Create topic", "Register a schema", "Delete group", "Reset offsets", "Undo reset", "Pause"}
        self.assertEqual(offered & hidden, set())
        self.assertIn("Partitions", offered)
        self.assert_no_denial("bob")

    def test_only_an_owner_is_offered_to_restore_a_topic(self):
        for topic in ["shop.old", "bank.old"]:
            self.node.cli("topic", "produce", topic, stdin="old record\n")
            self.node.cli("topic", "delete", topic)
        self.assertNotIn("Restore", self.visit(self.sign_on("vic", "viewers"), "topics", "shop.old"))
        page = self.sign_on("ada", "shop")
        page.driver.get("about:blank")
        self.visit(page, "topics", "Restorable until")
        self.assertNotIn("bank", page.text())
        page.press("Restore")
        page.confirm("Restore")
        page.see("old record")
        self.assert_no_denial("vic")
        self.assert_no_denial("ada")

    def test_a_reader_of_the_cluster_is_offered_no_change(self):
        page = self.sign_on("eve", "on-call")
        offered = set()
        for path, text in {"": "checks pass", "brokers/1": "Source", "rebalance": "Leaders", "access": "Group:shop", "quotas": "Throttled", "topics/bank.orders/configuration": "retention.ms"}.items():
            offered.update(self.visit(page, path, text))
        self.assertEqual(offered & {"Edit", "Delete", "Drain", "Apply plan", "Create user", "Add ACLs", "Add quota"}, set())
        self.assert_no_denial("eve")

    def test_describe_on_the_cluster_leads_to_no_request_for_hidden_groups_and_settings(self):
        page = self.sign_on("dan", "auditors")
        for path, text in {"": "checks pass", "groups": "bank.billing", "topics/shop.orders/consumers": "left out"}.items():
            self.visit(page, path, text)
        self.assert_no_denial("dan")

    def test_an_expired_token_ends_the_visit(self):
        page = self.sign_on("cy", "shop")
        self.visit(page, "topics", "shop.orders")
        self.sign_on("cy", "shop", -600)
        page.see("single sign-on has expired", "Sign on again")
        until(lambda: "the token has expired" in self.node.log.read_text())
        self.sign_on("cy", "shop")
        page.press("Sign on again")
        page.see("shop.orders")
