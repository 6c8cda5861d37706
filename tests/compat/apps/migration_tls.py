"""The migration from a Kafka that the link reaches over SASL_SSL, with only the permissions that docs/migrate/links.md lists."""

from confluent_kafka.admin import AclBinding, AclOperation, AclPermissionType, ResourcePatternType, ResourceType

from tests.chaos.cluster import Broken
from tests.compat.apps import migration
from tests.compat.apps.kafka_cluster import PASSWORD, USER

PERMISSIONS = [
    (ResourceType.TOPIC, "*", [AclOperation.READ, AclOperation.DESCRIBE_CONFIGS]),
    (ResourceType.GROUP, "*", [AclOperation.DESCRIBE, AclOperation.DESCRIBE_CONFIGS]),
    # librdkafka's name for the cluster resource.
    (ResourceType.BROKER, "kafka-cluster", [AclOperation.DESCRIBE, AclOperation.DESCRIBE_CONFIGS]),
]


class Test(migration.Test):
    IS_SECURED = True

    def run(self):
        for resource, name, operations in PERMISSIONS:
            for operation in operations:
                self.add_acl(resource, name, f"User:{USER}", operation, AclPermissionType.ALLOW)
        super().run()
        outputs = [self.cluster.log_file(node).read_text() for node in self.cluster.nodes]
        if any(PASSWORD in output for output in [*outputs, self.link("status", "old", "--format", "json").stdout]):
            raise Broken("the source's password is in a log or in the link's status")

    def close_source(self):
        migration.output_of(migration.execute(self.manual.command("--deny-principal")))

    def close_source_after_promotion(self):
        """It is closed already."""

    def add_acl(self, resource, name, principal, operation, permission):
        acl = AclBinding(resource, name, ResourcePatternType.LITERAL, principal, "*", operation, permission)
        self.until("Kafka takes an ACL", lambda: not self.source.admin.create_acls([acl])[acl].exception(), load=False)
