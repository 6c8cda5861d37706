"""Three nodes with a CA of their own, SASL_SSL, ACLs and a schema registry."""

import subprocess

from tests.chaos.cluster import Cluster, free_ports
from tests.compat.apps.kafka_cluster import write_properties


class SecuredCluster(Cluster):
    def configure(self):
        self.secrets, self.registry = self.directory / "security", f"127.0.0.1:{free_ports(1)[0]}"
        subprocess.run([self.binary, "security", "init", "--dir", self.secrets, "--no-profile"], check=True, capture_output=True)
        self.properties |= {"authorizer.enable": "true", "super.users": "User:admin", "node.tls.dir": str(self.secrets),
                            "security.bootstrap.password.file": str(self.password_file)}
        super().configure()

    def config(self, node):
        registry = f'[schema_registry]\nlisten = "{self.registry}"\n' if node.number == 1 else ""
        return super().config(node).replace('listen = ["', 'listen = ["SASL_SSL://') + registry

    @property
    def password_file(self):
        """All users of one cluster have this password."""
        return self.secrets / "admin.password"

    def login(self, user):
        return {"security.protocol": "SASL_SSL", "ssl.ca.location": str(self.secrets / "ca.pem"), "sasl.mechanism": "SCRAM-SHA-256",
                "sasl.username": user, "sasl.password": self.password_file.read_text().strip()}

    def settings(self, user):
        # An overloaded cluster may disconnect everyone. After a new bootstrap, librdkafka never finds its group again; see docs/reference/kafka-apis.md.
        return {**self.login(user), "metadata.recovery.strategy": "none"}

    def login_file(self, user):
        file = self.directory / f"{user}.properties"
        write_properties(file, self.login(user))
        return file
