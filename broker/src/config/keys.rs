//! The typed keys of the node properties that the code reads, sorted by name. `properties/table.rs` describes them.

use std::time::Duration;

use super::key::{Key, Text};

pub(crate) const ADVERTISED_LISTENERS: Key<Text> = Key::new("advertised.listeners");
pub(crate) const ALLOW_EVERYONE_IF_NO_ACL_FOUND: Key<bool> = Key::new("allow.everyone.if.no.acl.found");
pub(crate) const AUTHORIZER_CLASS_NAME: Key<Text> = Key::new("authorizer.class.name");
pub(crate) const AUTHORIZER_ENABLE: Key<bool> = Key::new("authorizer.enable");
pub(crate) const AUTO_CREATE_TOPICS_ENABLE: Key<bool> = Key::new("auto.create.topics.enable");
pub const AUTO_LEADER_REBALANCE_ENABLE: Key<bool> = Key::new("auto.leader.rebalance.enable");
pub const BROKER_HEARTBEAT_INTERVAL_MS: Key<i64> = Key::new("broker.heartbeat.interval.ms");
pub(crate) const BROKER_ID: Key<i64> = Key::new("broker.id");
pub(crate) const BROKER_RACK: Key<Text> = Key::new("broker.rack");
pub const BROKER_SESSION_TIMEOUT_MS: Key<Duration> = Key::new("broker.session.timeout.ms");
pub(crate) const CONNECTION_AUTHENTICATION_TIMEOUT_MS: Key<Duration> = Key::new("connection.authentication.timeout.ms");
pub(crate) const CONNECTION_FAILED_AUTHENTICATION_DELAY_MS: Key<Duration> =
    Key::new("connection.failed.authentication.delay.ms");
pub(crate) const CONNECTIONS_MAX_IDLE_MS: Key<Duration> = Key::new("connections.max.idle.ms");
pub(crate) const CONNECTIONS_MAX_REAUTH_MS: Key<Duration> = Key::new("connections.max.reauth.ms");
pub(crate) const CONNECTIONS_OLD_PASSWORD_GRACE_MS: Key<Duration> = Key::new("connections.old.password.grace.ms");
pub(crate) const CONTROLLED_SHUTDOWN_ENABLE: Key<bool> = Key::new("controlled.shutdown.enable");
pub const COORDINATOR_ELECTION_TIMEOUT_MS: Key<Duration> = Key::new("coordinator.election.timeout.ms");
pub const COORDINATOR_HEARTBEAT_INTERVAL_MS: Key<Duration> = Key::new("coordinator.heartbeat.interval.ms");
pub const COORDINATOR_REPLACEMENT_DELAY_MS: Key<u64> = Key::new("coordinator.replacement.delay.ms");
pub const COORDINATOR_STORE_MEMORY_BYTES: Key<usize> = Key::new("coordinator.store.memory.bytes");
pub const DEFAULT_REPLICATION_FACTOR: Key<i64> = Key::new("default.replication.factor");
pub const DELETE_TOPIC_ENABLE: Key<bool> = Key::new("delete.topic.enable");
pub(crate) const ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE: Key<bool> =
    Key::new("errors.deadletterqueue.auto.create.topics.enable");
pub(crate) const ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX: Key<Text> =
    Key::new("errors.deadletterqueue.topic.name.prefix");
pub(crate) const FETCH_MAX_BYTES: Key<usize> = Key::new("fetch.max.bytes");
pub(crate) const FOLLOWER_REPLICATION_THROTTLED_RATE: Key<i64> = Key::new("follower.replication.throttled.rate");
pub(crate) const GROUP_CONSUMER_ASSIGNORS: Key<Text> = Key::new("group.consumer.assignors");
pub(crate) const GROUP_CONSUMER_DEFAULT_DISCONNECT_GRACE_MS: Key<i64> =
    Key::new("group.consumer.default.disconnect.grace.ms");
pub(crate) const GROUP_CONSUMER_MAX_SIZE: Key<i64> = Key::new("group.consumer.max.size");
pub(crate) const GROUP_CONSUMER_MIGRATION_POLICY: Key<Text> = Key::new("group.consumer.migration.policy");
pub(crate) const GROUP_COORDINATOR_REBALANCE_PROTOCOLS: Key<Text> = Key::new("group.coordinator.rebalance.protocols");
pub const GROUP_INITIAL_REBALANCE_DELAY_MS: Key<i64> = Key::new("group.initial.rebalance.delay.ms");
pub const GROUP_MAX_SESSION_TIMEOUT_MS: Key<i64> = Key::new("group.max.session.timeout.ms");
pub const GROUP_MAX_SIZE: Key<usize> = Key::new("group.max.size");
pub const GROUP_MIN_SESSION_TIMEOUT_MS: Key<i64> = Key::new("group.min.session.timeout.ms");
pub(crate) const GROUP_SHARE_ENABLE: Key<bool> = Key::new("group.share.enable");
pub(crate) const GROUP_SHARE_MAX_SHARE_SESSIONS: Key<usize> = Key::new("group.share.max.share.sessions");
pub(crate) const GROUP_SHARE_MAX_SIZE: Key<i64> = Key::new("group.share.max.size");
pub(crate) const GROUP_STREAMS_MAX_SIZE: Key<i64> = Key::new("group.streams.max.size");
pub const HTTP_METRICS_PRINCIPALS: Key<Text> = Key::new("http.metrics.principals");
pub const HTTP_SECURITY: Key<Text> = Key::new("http.security");
pub const HTTP_SSL_KEY_LOCATION: Key<Text> = Key::new("http.ssl.key.location");
pub const HTTP_SSL_KEYSTORE_LOCATION: Key<Text> = Key::new("http.ssl.keystore.location");
pub const HTTP_SSL_TRUSTSTORE_LOCATION: Key<Text> = Key::new("http.ssl.truststore.location");
pub const LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS: Key<i64> = Key::new("leader.imbalance.check.interval.seconds");
pub(crate) const LEADER_REPLICATION_THROTTLED_RATE: Key<i64> = Key::new("leader.replication.throttled.rate");
pub(crate) const LISTENER_SECURITY_PROTOCOL_MAP: Key<Text> = Key::new("listener.security.protocol.map");
pub(crate) const LISTENERS: Key<Text> = Key::new("listeners");
pub(crate) const LOG_CLEANER_BACKOFF_MS: Key<Duration> = Key::new("log.cleaner.backoff.ms");
pub(crate) const LOG_CLEANER_DEDUPE_BUFFER_SIZE: Key<usize> = Key::new("log.cleaner.dedupe.buffer.size");
pub(crate) const LOG_CLEANER_ENABLE: Key<bool> = Key::new("log.cleaner.enable");
pub(crate) const LOG_CLEANER_IO_MAX_BYTES_PER_SECOND: Key<u64> = Key::new("log.cleaner.io.max.bytes.per.second");
pub(crate) const LOG_CLEANER_THREADS: Key<u64> = Key::new("log.cleaner.threads");
pub(crate) const LOG_DIR_RESERVE_BYTES: Key<u64> = Key::new("log.dir.reserve.bytes");
pub(crate) const LOG_DIRS: Key<Text> = Key::new("log.dirs");
pub const LOG_DURABILITY: Key<Text> = Key::new("log.durability");
pub(crate) const LOG_FLUSH_OFFSET_CHECKPOINT_INTERVAL_MS: Key<Duration> =
    Key::new("log.flush.offset.checkpoint.interval.ms");
pub(crate) const LOG_FLUSH_START_OFFSET_CHECKPOINT_INTERVAL_MS: Key<Duration> =
    Key::new("log.flush.start.offset.checkpoint.interval.ms");
pub(crate) const LOG_JOURNAL_BYTES: Key<u64> = Key::new("log.journal.bytes");
pub(crate) const LOG_JOURNAL_ENABLE: Key<bool> = Key::new("log.journal.enable");
pub(crate) const LOG_RETENTION_CHECK_INTERVAL_MS: Key<Duration> = Key::new("log.retention.check.interval.ms");
pub(crate) const LOG_SCRUB_BYTES_PER_SECOND: Key<u64> = Key::new("log.scrub.bytes.per.second");
pub(crate) const LOG_SCRUB_INTERVAL_MS: Key<Duration> = Key::new("log.scrub.interval.ms");
pub(crate) const MAX_CONNECTION_CREATION_RATE: Key<usize> = Key::new("max.connection.creation.rate");
pub(crate) const MAX_CONNECTION_CREATION_RATE_PER_IP: Key<usize> = Key::new("max.connection.creation.rate.per.ip");
pub(crate) const MAX_CONNECTIONS: Key<usize> = Key::new("max.connections");
pub(crate) const MAX_CONNECTIONS_PER_IP: Key<usize> = Key::new("max.connections.per.ip");
pub(crate) const MAX_CONNECTIONS_PER_IP_OVERRIDES: Key<Text> = Key::new("max.connections.per.ip.overrides");
pub(crate) const MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS: Key<usize> =
    Key::new("max.incremental.fetch.session.cache.slots");
pub(crate) const METADATA_MAX_LAG_MS: Key<Duration> = Key::new("metadata.max.lag.ms");
pub const MIN_INSYNC_REPLICAS: Key<i64> = Key::new("min.insync.replicas");
pub const NODE_AUTHENTICATION: Key<Text> = Key::new("node.authentication");
pub const NODE_CERTIFICATE_LIFETIME_MS: Key<Duration> = Key::new("node.certificate.lifetime.ms");
pub(crate) const NODE_ID: Key<i64> = Key::new("node.id");
pub const NODE_MEMORY_BYTES: Key<usize> = Key::new("node.memory.bytes");
pub const NODE_SHUTDOWN_TIMEOUT_MS: Key<Duration> = Key::new("node.shutdown.timeout.ms");
pub const NODE_TLS_DIR: Key<Text> = Key::new("node.tls.dir");
pub const NODE_TLS_HOSTS: Key<Text> = Key::new("node.tls.hosts");
pub(crate) const NUM_IO_THREADS: Key<usize> = Key::new("num.io.threads");
pub const NUM_PARTITIONS: Key<i64> = Key::new("num.partitions");
pub(crate) const NUM_RECOVERY_THREADS_PER_DATA_DIR: Key<usize> = Key::new("num.recovery.threads.per.data.dir");
pub const OFFSET_METADATA_MAX_BYTES: Key<usize> = Key::new("offset.metadata.max.bytes");
pub(crate) const OFFSETS_READER_IDLE_MS: Key<Duration> = Key::new("offsets.reader.idle.ms");
pub const OFFSETS_RETENTION_CHECK_INTERVAL_MS: Key<Duration> = Key::new("offsets.retention.check.interval.ms");
pub const OFFSETS_RETENTION_MINUTES: Key<i64> = Key::new("offsets.retention.minutes");
pub(crate) const PRODUCER_ID_EXPIRATION_MS: Key<Duration> = Key::new("producer.id.expiration.ms");
pub(crate) const QUEUED_MAX_REQUEST_BYTES: Key<usize> = Key::new("queued.max.request.bytes");
pub(crate) const QUEUED_MAX_REQUESTS: Key<usize> = Key::new("queued.max.requests");
pub(crate) const QUOTA_WINDOW_SIZE_SECONDS: Key<u64> = Key::new("quota.window.size.seconds");
pub(crate) const REMOTE_BACKUP_INTERVAL_MS: Key<Duration> = Key::new("remote.backup.interval.ms");
pub(crate) const REMOTE_CACHE_BYTES: Key<u64> = Key::new("remote.cache.bytes");
pub(crate) const REMOTE_DELETE_DELAY_MS: Key<Duration> = Key::new("remote.delete.delay.ms");
pub(crate) const REMOTE_OBJECT_BYTES: Key<i64> = Key::new("remote.object.bytes");
pub(crate) const REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND: Key<i64> =
    Key::new("replica.alter.log.dirs.io.max.bytes.per.second");
pub(crate) const REPLICA_FETCH_BACKOFF_MS: Key<Duration> = Key::new("replica.fetch.backoff.ms");
pub(crate) const REPLICA_FETCH_MAX_BYTES: Key<usize> = Key::new("replica.fetch.max.bytes");
pub(crate) const REPLICA_FETCH_RESPONSE_MAX_BYTES: Key<usize> = Key::new("replica.fetch.response.max.bytes");
pub(crate) const REPLICA_FETCH_WAIT_MAX_MS: Key<Duration> = Key::new("replica.fetch.wait.max.ms");
pub(crate) const REPLICA_HIGH_WATERMARK_CHECKPOINT_INTERVAL_MS: Key<Duration> =
    Key::new("replica.high.watermark.checkpoint.interval.ms");
pub(crate) const REPLICA_LAG_TIME_MAX_MS: Key<Duration> = Key::new("replica.lag.time.max.ms");
pub(crate) const REPLICA_SELECTOR_CLASS: Key<Text> = Key::new("replica.selector.class");
pub(crate) const REPLICA_SOCKET_TIMEOUT_MS: Key<Duration> = Key::new("replica.socket.timeout.ms");
pub(crate) const SASL_ENABLED_MECHANISMS: Key<Text> = Key::new("sasl.enabled.mechanisms");
pub(crate) const SASL_JAAS_CONFIG: Key<Text> = Key::new("sasl.jaas.config");
pub(crate) const SASL_OAUTHBEARER_ALLOW_RESERVED_NAMES: Key<bool> = Key::new("sasl.oauthbearer.allow.reserved.names");
pub(crate) const SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE: Key<bool> =
    Key::new("sasl.oauthbearer.allow.unverified.audience");
pub(crate) const SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER: Key<bool> =
    Key::new("sasl.oauthbearer.allow.unverified.issuer");
pub(crate) const SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS: Key<u64> = Key::new("sasl.oauthbearer.clock.skew.seconds");
pub(crate) const SASL_OAUTHBEARER_EXPECTED_AUDIENCE: Key<Text> = Key::new("sasl.oauthbearer.expected.audience");
pub(crate) const SASL_OAUTHBEARER_EXPECTED_ISSUER: Key<Text> = Key::new("sasl.oauthbearer.expected.issuer");
pub(crate) const SASL_OAUTHBEARER_GROUPS_CLAIM_NAME: Key<Text> = Key::new("sasl.oauthbearer.groups.claim.name");
pub(crate) const SASL_OAUTHBEARER_JWKS_ENDPOINT_CA_LOCATION: Key<Text> =
    Key::new("sasl.oauthbearer.jwks.endpoint.ca.location");
pub(crate) const SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS: Key<Duration> =
    Key::new("sasl.oauthbearer.jwks.endpoint.refresh.ms");
pub(crate) const SASL_OAUTHBEARER_JWKS_ENDPOINT_TOKEN_LOCATION: Key<Text> =
    Key::new("sasl.oauthbearer.jwks.endpoint.token.location");
pub(crate) const SASL_OAUTHBEARER_JWKS_ENDPOINT_URL: Key<Text> = Key::new("sasl.oauthbearer.jwks.endpoint.url");
pub(crate) const SASL_OAUTHBEARER_JWKS_STORED_MAX_AGE_MS: Key<Duration> =
    Key::new("sasl.oauthbearer.jwks.stored.max.age.ms");
pub(crate) const SASL_OAUTHBEARER_SUB_CLAIM_NAME: Key<Text> = Key::new("sasl.oauthbearer.sub.claim.name");
pub(crate) const SASL_SERVER_MAX_RECEIVE_SIZE: Key<usize> = Key::new("sasl.server.max.receive.size");
pub const SECURITY_BOOTSTRAP_PASSWORD_FILE: Key<Text> = Key::new("security.bootstrap.password.file");
pub(crate) const SOCKET_REQUEST_MAX_BYTES: Key<usize> = Key::new("socket.request.max.bytes");
pub(crate) const SSL_CLIENT_AUTH: Key<Text> = Key::new("ssl.client.auth");
pub(crate) const SSL_KEY_LOCATION: Key<Text> = Key::new("ssl.key.location");
pub(crate) const SSL_KEY_PASSWORD: Key<Text> = Key::new("ssl.key.password");
pub const SSL_KEYSTORE_LOCATION: Key<Text> = Key::new("ssl.keystore.location");
pub(crate) const SSL_KEYSTORE_PASSWORD: Key<Text> = Key::new("ssl.keystore.password");
pub(crate) const SSL_PRINCIPAL_MAPPING_RULES: Key<Text> = Key::new("ssl.principal.mapping.rules");
pub const SSL_TRUSTSTORE_LOCATION: Key<Text> = Key::new("ssl.truststore.location");
pub(crate) const SSL_TRUSTSTORE_PASSWORD: Key<Text> = Key::new("ssl.truststore.password");
pub(crate) const SUPER_USERS: Key<Text> = Key::new("super.users");
pub(crate) const TRANSACTION_MAX_TIMEOUT_MS: Key<i64> = Key::new("transaction.max.timeout.ms");
pub(crate) const TRANSACTIONAL_ID_EXPIRATION_MS: Key<i64> = Key::new("transactional.id.expiration.ms");
