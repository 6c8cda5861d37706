"""A pytest plugin. The TLS and SASL tests start their own Kafka; this gives them the running node instead."""

import os
import shutil

from kafka import KafkaAdminClient
from test.integration.fixtures import KafkaFixture


class RunningNode(KafkaFixture):
    def start(self):
        """It runs already."""

    def get_topic_names(self):
        admin = KafkaAdminClient(bootstrap_servers=os.environ["BROKERS"])
        try:
            return admin.list_topics()
        finally:
            admin.close()


def instance(broker_id, **settings):
    host, port = os.environ["SECURED_BROKERS"].split(":")
    node = RunningNode(host, int(port), broker_id, external=True, **settings)
    node.child.dump_logs = lambda: None
    node.ssl_dir = os.environ["TLS_DIR"]
    shutil.copy(f"{node.ssl_dir}/ca.pem", f"{node.ssl_dir}/ca-cert")
    return node


KafkaFixture.instance = staticmethod(instance)
