use super::*;
use crate::node::config::Role;

fn pairs(text: &str) -> BTreeMap<String, String> {
    let pairs = text.split_whitespace().filter_map(|word| word.split_once('='));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn load(file: ConfigFile, environment: &str, overrides: Overrides) -> Result<(NodeConfig, Import)> {
    let mut config = NodeConfig::parse("")?;
    let import = import(file, &pairs(environment), overrides, &mut config)?;
    config.parsed_properties()?;
    Ok((config.checked()?, import))
}

fn of_file(text: &str) -> Result<NodeConfig> {
    let file = ConfigFile::Kafka(Settings(pairs(&format!("log.dirs=/none/a,/none/b {text}"))));
    Ok(load(file, "", Overrides::default())?.0)
}

#[test]
fn a_combined_node_gets_its_listeners_quorum_and_directories() {
    let config = of_file(
        "process.roles=broker,controller node.id=0 controller.quorum.voters=0@a:9093,1@b:9093 \
         listeners=host://localhost:29092,PLAINTEXT://:9092,CONTROLLER://:9093 controller.listener.names=CONTROLLER \
         advertised.listeners=PLAINTEXT://a:9092 num.network.threads=3 log.retention.hours=2",
    )
    .unwrap();
    let listeners = config.listeners().unwrap().into_iter();
    let listeners: Vec<_> =
        listeners.map(|one| format!("{} {} {}", one.name, one.address, one.advertised.unwrap())).collect();
    assert_eq!(listeners, ["PLAINTEXT [::]:9092 a:9092", "HOST 127.0.0.1:29092 localhost:29092"]);
    assert_eq!((config.broker.id, config.coordinator.id), (Some(0), Some(1)));
    assert_eq!(config.coordinator.peers, ["1@a:9093", "2@b:9093"]);
    assert_eq!(config.coordinator.listen.to_string(), "[::]:9093");
    assert_eq!(config.data_dir, Path::new("/none/a"));
    assert_eq!(config.broker.log_dirs, [Path::new("/none/a/logs"), Path::new("/none/b/logs")]);
    assert_eq!(config.parsed_properties().unwrap().text("log.retention.ms").unwrap().0, "7200000");
}

#[test]
fn a_broker_gets_the_controllers_addresses() {
    let config = of_file("process.roles=broker node.id=4 controller.quorum.voters=1@a:1,2@b:1").unwrap();
    assert_eq!(config.roles, [Role::Broker]);
    assert_eq!(config.broker.coordinators, ["a:1", "b:1"]);
}

#[test]
fn unsafe_settings_are_refused_without_showing_secrets() {
    for (text, reason) in [
        ("zookeeper.connect=z:2181 broker.id=2", "its own cluster"),
        ("create.topic.policy.class.name=a.B", "Java plugins"),
        ("ssl.keystore.key=secret", "PEM"),
        ("ssl.keystore.credentials=secret", "TLS listener"),
        ("listener.name.a.plain.sasl.jaas.config=user_a=secret", "PlainLoginModule"),
        ("controller.quorum.bootstrap.servers=a:9093", "controller.quorum.voters"),
        ("controller.listener.names=C listener.security.protocol.map=C:SSL", "must be PLAINTEXT"),
        ("node.id=3 controller.quorum.voters=1@a:1", "node.id"),
        ("num.partitons=3", "num.partitions"),
        ("remote.log.storage.system.enable=true", "remote.storage.url"),
    ] {
        let error = of_file(text).unwrap_err().to_string();
        assert!(error.contains(reason) && !error.contains("secret"), "{text}: {error}");
    }
    of_file("delete.topic.enable=FALSE controller.quorum.bootstrap.servers=localhost:9093").unwrap();
}

#[test]
fn tiering_defaults_are_read_and_the_tuning_of_kafkas_plugins_is_skipped() {
    let text = "remote.storage.url=file:///a log.local.retention.ms=1h remote.log.manager.task.interval.ms=5";
    let properties = of_file(text).unwrap().parsed_properties().unwrap();
    assert_eq!(properties.text("remote.storage.url"), Some(("file:///a", true)));
    assert_eq!(properties.text("log.local.retention.ms").unwrap().0, "3600000");
}

#[test]
fn a_listener_that_is_meant_for_the_controller_never_serves_clients() {
    let with = |text: &str| {
        let text = text.replace("names=", "controller.listener.names=");
        of_file(&format!("node.id=1 controller.quorum.voters=1@a:9093 {text}"))
    };
    for text in [
        "listeners=A://:9092,B://:9094 names=C",
        "listeners=A://:9092,B://:9093",
        "listeners=A://:9092,B://:9093 names=A",
        "listeners=A://:9092,controller://:9094",
        "advertised.listeners=A://a:9092,CONTROLLER://a:9094 names=CONTROLER",
        "process.roles=controller listeners=B://:9094 names=C",
        "process.roles=broker listeners=A://:9092,CONTROLLER://:9094 names=CONTROLER",
    ] {
        assert!(with(text).is_err_and(|error| error.to_string().contains("controller.listener.names")), "{text}");
    }
    for text in [
        "listeners=A://:9092,b://:9093 names=B",
        "listeners=A://:9092 names=C",
        "listeners=A://127.0.0.1:9093,B://127.0.0.2:9093 names=B",
        "advertised.listeners=A://a:9092,B://a:9094 names=C",
        "process.roles=broker listeners=A://:9092,B://:9093 names=C",
    ] {
        with(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    }
}

#[test]
fn a_directory_with_kafkas_data_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("meta.properties"), "").unwrap();
    assert!(of_file(&format!("log.dirs={}", dir.path().display())).unwrap_err().to_string().contains("with a link"));
}

#[test]
fn a_wildcard_takes_both_families_unless_its_port_has_an_ipv6_listener() {
    let environment = "KAFKA_LISTENERS=A://:1,B://0.0.0.0:2,C://0.0.0.0:3,D://[::1]:3 KAFKA_LOG_DIRS=/none";
    let (config, _) = load(ConfigFile::None, environment, Overrides::default()).unwrap();
    let bound = Vec::from_iter(config.broker.listen.iter().map(|one| one.address.to_string()));
    assert_eq!(bound, ["[::]:1", "[::]:2", "0.0.0.0:3", "[::1]:3"]);
}

#[test]
fn variables_override_the_defaults_of_the_image() {
    let environment = "THALWEG_LISTEN=0.0.0.0:9092 KAFKA_CFG_LISTENERS=A://:1 KAFKA_LOG_DIRS=/none KAFKA_PORT=tcp://a:1 \
                       KAFKA_HEAP_OPTS=-Xmx1g KAFKA_NUM_PARTITONS=2";
    let image = Overrides { listen: vec!["0.0.0.0:9092".parse().unwrap()], ..Overrides::default() };
    let (config, import) = load(ConfigFile::None, environment, image).unwrap();
    assert_eq!(config.broker.listen, ["A://[::]:1".parse().unwrap()]);
    assert_eq!(import.not_needed, ["KAFKA_HEAP_OPTS"]);
    assert_eq!(import.warnings, ["ignoring unknown variables: KAFKA_NUM_PARTITONS"]);
}

#[test]
fn a_node_keeps_the_choice_of_its_first_start() {
    let container = Container::new(&[]);
    let choices = || {
        let flags = [None, Some("a".to_owned())].map(|rack| Overrides { rack, ..Overrides::default() });
        flags.map(|explicit| container.load_with("KAFKA_NODE_ID=7", explicit).unwrap().0.broker.id.is_some())
    };
    assert_eq!(choices(), [true, false]);
    container.write("var/lib/thalweg/logs/thalweg.properties", "");
    assert_eq!(choices(), [false, false]);
    container.write("var/lib/thalweg/kafka-variables", "");
    assert_eq!(choices(), [true, true]);
    assert_eq!(load(ConfigFile::Toml, "KAFKA_NODE_ID=7", container.defaults()).unwrap().0.broker.id, None);
}

/// The files that the image would see.
pub(super) struct Container(tempfile::TempDir);

impl Container {
    pub(super) fn new(mount_points: &[&str]) -> Container {
        let container = Container(tempfile::tempdir().unwrap());
        let line = |source: &str, point: &str| format!("2 1 8:1 {source} {point} rw - ext4 /dev/sda1 rw");
        let mounts = ["/", "/tmp"].iter().chain(mount_points);
        let mut lines: Vec<String> = mounts.map(|point| line("/docker/volumes/data/_data", point)).collect();
        if !mount_points.contains(&"/var/lib/thalweg") {
            lines.push(line(&format!("/docker/volumes/{}/_data", "9f".repeat(32)), "/var/lib/thalweg"));
        }
        container.write("proc/self/mountinfo", &lines.join("\n"));
        container
    }

    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    pub(super) fn write(&self, path: &str, text: &str) {
        std::fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        std::fs::write(self.path(path), text).unwrap();
    }

    fn defaults(&self) -> Overrides {
        Overrides {
            data_dir: Some(self.path("var/lib/thalweg")),
            coordinator_listen: Some("[::]:9093".parse().unwrap()),
            listen: vec!["[::]:9092".parse().unwrap()],
            ..Overrides::default()
        }
    }

    /// `@ROOT` in a variable is the container's root.
    fn load_with(&self, variables: &str, flags: Overrides) -> Result<(NodeConfig, Import)> {
        let environment = format!(
            "THALWEG_IMAGE_ROOT=@ROOT THALWEG_DATA_DIR=@ROOT/var/lib/thalweg THALWEG_LISTEN=[::]:9092 \
             THALWEG_COORDINATOR_LISTEN=[::]:9093 {variables}"
        );
        let overrides = Overrides { rack: flags.rack, set: flags.set, kafka_env: flags.kafka_env, ..self.defaults() };
        load(ConfigFile::None, &environment.replace("@ROOT", &self.0.path().to_string_lossy()), overrides)
    }

    /// Leaves a node's files behind. Returns its configuration and warnings.
    pub(super) fn start(&self, variables: &str) -> Result<(NodeConfig, String)> {
        let (config, import) = self.load_with(variables, Overrides::default())?;
        import.prepare_start(&config.data_dir)?;
        std::fs::create_dir_all(config.data_dir.join("coordinator"))?;
        import.finish_start(&config.data_dir)?;
        Ok((config, import.warnings.join("\n")))
    }

    pub(super) fn refusal(&self, variables: &str) -> String {
        self.start(variables).map(drop).expect_err(variables).to_string()
    }
}

const LOGIN: &str =
    "listeners=IN://localhost:9091,OUT://:9092\nlistener.security.protocol.map=IN:PLAINTEXT,OUT:SASL_SSL";

fn has_login(config: &NodeConfig) -> bool {
    thalweg_broker::config::security::authenticates(&config.parsed_properties().unwrap(), "OUT")
}

#[test]
fn a_mounted_file_is_applied_at_every_start_and_its_coordinator_is_private() {
    for dir in
        ["mnt/shared/config", "bitnami/kafka/config", "opt/bitnami/kafka/config", "opt/kafka/config", "etc/kafka"]
    {
        let container = Container::new(&[]);
        container.write(&format!("{dir}/server.properties"), &format!("{LOGIN}\nnum.partitions=2"));
        for _ in 0..2 {
            let (config, _) = container.start("KAFKA_CFG_NUM_PARTITIONS=3").unwrap();
            assert!(has_login(&config) && config.coordinator.listen.ip().is_loopback(), "{dir}");
            let expected = if dir.starts_with("bitnami") { 2 } else { 3 };
            assert_eq!(
                config.parsed_properties().unwrap().read(thalweg_broker::config::keys::NUM_PARTITIONS),
                expected,
                "{dir}"
            );
        }

        container.write(&format!("{dir}/server.properties"), "");
        assert!(container.refusal("").contains("has no settings"));
        std::fs::remove_dir_all(container.path(dir)).unwrap();
        assert!(container.refusal("").contains("mount it again"));
        let starts = |variables: &str, is_on: bool| {
            container.load_with(variables, Overrides { kafka_env: Some(is_on), ..Overrides::default() }).is_ok()
        };
        assert!(!starts("KAFKA_LISTENERS=OUT://:9092", true) && starts("", false), "{dir}");

        container.write("etc/kafka/docker/server.properties", "num.partitions=2");
        assert!(container.refusal("").contains(&format!("{dir}/server.properties, which is gone")), "{dir}");

        std::fs::remove_file(container.refusal("").rsplit("delete ").next().unwrap()).unwrap();
        assert!(starts("KAFKA_LISTENERS=OUT://:9092", true), "{dir}");
    }
}

#[test]
fn a_security_setting_that_is_not_applied_stops_a_new_node_and_is_reported_by_an_old_one() {
    let jaas = "KafkaServer { PlainLoginModule required user_a=\"secret\"; };";
    let second_file = [("mnt/shared/config/server.properties", "node.id=1"), ("etc/kafka/server.properties", LOGIN)];
    for (files, variables, named) in [
        (&second_file[..], "", "etc/kafka/server.properties"),
        (&[("a.conf", jaas)], "KAFKA_OPTS=-Djava.security.auth.login.config=@ROOT/a.conf", "a.conf"),
        (&[], "EXTRA_ARGS=-Djava.security.auth.login.config=@ROOT/missing.conf", "missing.conf"),
        (&[("opt/bitnami/kafka/config/kafka_jaas.conf", jaas)], "", "kafka_jaas.conf"),
        (&[], "KAFKA_NODE_ID=1 KAFKA_TLS_CLIENT_AUTH=required", "KAFKA_TLS_CLIENT_AUTH"),
        (&[], "KAFKA_NODE_ID=1 KAFKA_AUTHORISER_CLASS_NAME=secret", "KAFKA_AUTHORISER_CLASS_NAME"),
        (&[], "KAFKA_NODE_ID=1 KAFKA_LISTENER_PROTOCOL_MAP=A:SSL", "KAFKA_LISTENER_PROTOCOL_MAP"),
        (&[], "KAFKA_NODE_ID=1 KAFKA_EXTRA_FLAGS=--override=super.users=User:secret", "inside KAFKA_EXTRA_FLAGS"),
        (&[], "KAFKA_CFG_LISTENERS=SSL://:1 KAFKA_LISTENERS=A://:1", "KAFKA_CFG_LISTENERS"),
        (&[], "KAFKA_CFG_SSL_KEYSTORE_LOCATION=/a.pem", "KAFKA_CFG_SSL_CLIENT_AUTH"),
        (
            &[("bitnami/kafka/config/server.properties", "node.id=1")],
            "KAFKA_CFG_SUPER_USERS=User:a",
            "KAFKA_CFG_SUPER_USERS",
        ),
    ] {
        let container = Container::new(&[]);
        files.iter().for_each(|(path, text)| container.write(path, text));
        let refusal = container.refusal(variables);
        assert!(refusal.contains(named) && !refusal.contains("secret"), "{refusal}");
        assert!(!container.path("var/lib/thalweg").exists(), "a second start must be refused too");

        container.write("var/lib/thalweg/coordinator/CURRENT", "");
        container.write("var/lib/thalweg/kafka-variables", "");
        if !variables.contains("SUPER_USERS") {
            let (config, warnings) = container.start(variables).unwrap();
            assert!(warnings.contains(named) && !config.from_kafka.dropped_security.is_empty(), "{warnings}");
        }
    }
}

#[test]
fn security_settings_are_found_inside_the_value_of_an_unknown_variable() {
    for (value, finding_count) in [
        ("num.partitions=2\nauthorizer.class.name = a.B", 1),
        ("--override num.partitions=2 --override listeners=SASL_SSL://:1", 1),
        ("listeners=PLAINTEXT://:1\n# ssl.client.auth=required\nssl.client.auth=none", 0),
        ("-Djava.security.egd=file:/dev/urandom", 0),
    ] {
        let variables = Variables::of(&BTreeMap::from([("KAFKA_CFG".to_owned(), value.to_owned())]));
        assert_eq!(security::in_variables(&variables, true, &Settings::default()).len(), finding_count, "{value}");
    }
}

#[test]
fn a_node_is_new_until_it_has_been_ready() {
    for is_restored in [false, true] {
        let container = Container::new(&[]);
        let data_dir = container.path("var/lib/thalweg");
        if is_restored {
            mark_if_new(&data_dir).unwrap();
        } else {
            container.load_with("", Overrides::default()).unwrap().1.prepare_start(&data_dir).unwrap();
        }
        container.write("var/lib/thalweg/coordinator/CURRENT", "");
        assert!(container.refusal("KAFKA_TLS_CLIENT_AUTH=required").contains("NOT APPLIED"));

        container.write("mnt/shared/config/server.properties", LOGIN);
        assert!(has_login(&container.start("").unwrap().0));
        mark_if_new(&data_dir).unwrap();
        assert!(container.start("KAFKA_TLS_CLIENT_AUHT=required").unwrap().1.contains("NOT APPLIED"));
        assert!(container.start("KAFKA_TLS_CLIENT_AUTH=required").unwrap().1.contains("only to SSL listeners"));
    }
}

#[test]
fn a_flag_does_not_turn_kafkas_security_off_unless_it_says_so() {
    let container = Container::new(&[]);
    let starts = |variables, kafka_env| {
        let flags = Overrides { rack: Some("a".to_owned()), kafka_env, ..Overrides::default() };
        container.load_with(variables, flags).unwrap().1.refusals.is_empty()
    };
    assert!(!starts("KAFKA_LISTENERS=SASL_SSL://:1", None) && starts("KAFKA_LISTENERS=SASL_SSL://:1", Some(false)));
    let harmless = "KAFKA_LISTENERS=A://ssl:1 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:PLAINTEXT,SSL:SSL \
                    KAFKA_SECURITY_PROTOCOL=PLAINTEXT KAFKA_ZOOKEEPER_TLS_TYPE=PEM KAFKA_AUTO_CREATE_TOPICS_ENABLE=true";
    assert!(starts(harmless, None));

    container.write("mnt/shared/config/server.properties", LOGIN);
    assert_eq!([None, Some(true), Some(false)].map(|kafka_env| starts("", kafka_env)), [false, true, true]);
}

#[test]
fn a_flag_does_not_replace_a_secured_listener_with_an_open_one() {
    let container = Container::new(&[]);
    container.write("mnt/shared/config/server.properties", "listeners=PLAINTEXT://localhost:9091,SASL_SSL://:9092");
    let environment = format!("THALWEG_IMAGE_ROOT={}", container.0.path().display());
    let refusals = |listeners: &[&str]| {
        let listen = listeners.iter().map(|one| one.parse().unwrap()).collect();
        let flags = Overrides { listen, kafka_env: Some(true), ..container.defaults() };
        load(ConfigFile::None, &environment, flags).unwrap().1.refusals.join("\n")
    };
    assert!(refusals(&["0.0.0.0:9095"]).contains("listener SASL_SSL"));
    assert_eq!(refusals(&["PLAINTEXT://127.0.0.1:9091", "SASL_SSL://0.0.0.0:9095"]), "");
    assert_eq!(refusals(&[]), "");
}

#[test]
fn a_new_node_uses_the_volume_of_kafkas_image_and_an_old_one_stays() {
    for (mount_point, dir) in [
        ("/var/lib/kafka", "var/lib/kafka/data"),
        ("/bitnami", "bitnami/kafka/data"),
        ("/kafka", "kafka/thalweg"),
        ("/kafka/data", "kafka/data/thalweg"),
        ("/tmp/kraft-combined-logs", "tmp/kraft-combined-logs"),
    ] {
        let container = Container::new(&[mount_point]);
        container.write(&format!("{dir}/logs/server.log"), "");
        for _ in 0..2 {
            let (config, warnings) = container.start("KAFKA_NODE_ID=7").unwrap();
            assert_eq!((config.data_dir, config.broker.id, &*warnings), (container.path(dir), Some(7), ""));
        }

        container.write("var/lib/thalweg/coordinator/CURRENT", "");
        let (config, warnings) = container.start("").unwrap();
        assert_eq!(config.data_dir, container.path("var/lib/thalweg"));
        assert!(warnings.contains(&format!("{mount_point} is not used")), "{warnings}");
    }
    let container = Container::new(&[]);
    assert_eq!(container.start("").unwrap().0.data_dir, container.path("var/lib/thalweg"));
}

#[test]
fn a_volume_at_our_own_folder_comes_last_and_an_unused_one_is_reported() {
    let start = |file: &str, variables: &str, dir: &str, unused: &str| {
        let container = Container::new(&["/kafka", "/var/lib/thalweg"]);
        container.write(file, "");
        for _ in 0..2 {
            let (config, warnings) = container.start(variables).unwrap();
            assert_eq!(config.data_dir, container.path(dir), "{file}");
            assert!(warnings.contains(&format!("{unused} is not used")), "{warnings}");
        }
    };
    start("kafka/client.properties", "", "kafka/thalweg", "/var/lib/thalweg");
    start("var/lib/thalweg/coordinator/CURRENT", "", "var/lib/thalweg", "/kafka");
    start("kafka/thalweg/coordinator/CURRENT", "", "kafka/thalweg", "/var/lib/thalweg");
    start("kafka/client.properties", "KAFKA_LOG_DIRS=@ROOT/kafka/a", "kafka/a", "/var/lib/thalweg");
}

#[test]
fn a_volume_with_kafkas_data_is_refused() {
    for (mount_point, dir) in
        [("/bitnami/kafka", "bitnami/kafka/data"), ("/kafka", "kafka/kafka-logs-1f2e"), ("/kafka/data", "kafka/data/1")]
    {
        let container = Container::new(&[mount_point]);
        container.write(&format!("{dir}/meta.properties"), "");
        let refusal = container.refusal("");
        assert!(refusal.contains(dir) && refusal.contains("with a link"), "{refusal}");
    }
}

#[test]
fn a_lone_zookeeper_broker_starts_and_one_of_several_is_refused_with_advice() {
    let with = |variables: &str| format!("KAFKA_ZOOKEEPER_CONNECT=z:2181 {variables}");
    let lone = with("KAFKA_ADVERTISED_HOST_NAME=a KAFKA_ADVERTISED_PORT=1 KAFKA_CREATE_TOPICS=t:3:1:compact,u");
    let (config, warnings) = Container::new(&[]).start(&lone).unwrap();
    let listener = config.listeners().unwrap().remove(0);
    assert_eq!(format!("{} {}", listener.address, listener.advertised.unwrap()), "[::]:9092 a:1");
    let topics = config.from_kafka.topics.iter().map(|one| (&*one.name, one.partition_count, one.configs.len()));
    assert_eq!(topics.collect::<Vec<_>>(), [("t", Some(3), 1), ("u", None, 0)]);
    assert!(warnings.contains("KAFKA_CONTROLLER_QUORUM_VOTERS") && config.coordinator.listen.ip().is_loopback());

    for sign in ["KAFKA_BROKER_ID=0", "KAFKA_CFG_NODE_ID=2", "KAFKA_BROKER_ID=1 KAFKA_DEFAULT_REPLICATION_FACTOR=2"] {
        assert!(Container::new(&[]).refusal(&with(sign)).contains("KAFKA_CONTROLLER_QUORUM_VOTERS: 1@"), "{sign}");
    }
    let with_controller = with("KAFKA_NODE_ID=2 KAFKA_LISTENERS=A://:1,c://:2 KAFKA_CONTROLLER_LISTENER_NAMES=C");
    assert!(Container::new(&[]).refusal(&with_controller).contains("1@kafka1:2,"));
    for unusable in ["KAFKA_CREATE_TOPICS=t:many", "BROKER_ID_COMMAND=hostname", "KAFKA_LISTENERS=A://:_{PORT_COMMAND}"]
    {
        Container::new(&[]).refusal(&with(unusable));
    }

    let member = |id| {
        let variables = with(&format!("KAFKA_BROKER_ID={id} KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9190,2@b:9191"));
        Container::new(&[]).start(&variables).unwrap().0
    };
    assert_eq!(member(2).coordinator.listen.to_string(), "[::]:9191");
    assert_eq!((member(3).roles, member(3).broker.coordinators.len()), (vec![Role::Broker], 2));
}

#[test]
fn three_numbered_zookeeper_brokers_find_each_other() {
    let broker = |id: u8, host: &str, more: &str| {
        format!(
            "KAFKA_ZOOKEEPER_CONNECT=z:2181 KAFKA_BROKER_ID={id} KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3 \
             KAFKA_ADVERTISED_LISTENERS=OUT://127.0.0.1:1,IN://{host}:2 KAFKA_LISTENERS=OUT://:1,IN://:2 \
             KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=OUT:PLAINTEXT,IN:PLAINTEXT KAFKA_INTER_BROKER_LISTENER_NAME=IN {more}"
        )
    };
    for (id, pattern) in [(1, "kafka#"), (2, "kafka-0#"), (3, "b#.example")] {
        let host = |id: u8| pattern.replace('#', &id.to_string());
        let (config, warnings) = Container::new(&[]).start(&broker(id, &host(id), "")).unwrap();
        assert_eq!(config.coordinator.peers, [1, 2, 3].map(|id| format!("{id}@{}:9190", host(id))));
        assert_eq!(config.coordinator.listen.to_string(), "[::]:9190");
        assert!(warnings.contains(&format!("KAFKA_CONTROLLER_QUORUM_VOTERS: 1@{}:9190,", host(1))), "{warnings}");
    }

    let outside_first = broker(2, "", "KAFKA_ADVERTISED_LISTENERS=OUT://kafka2.example:1,IN://kafka2:2");
    assert_eq!(Container::new(&[]).start(&outside_first).unwrap().0.coordinator.peers[0], "1@kafka1:9190");

    for variables in [
        broker(4, "kafka4", ""),
        broker(1, "kafka", ""),
        broker(1, "kafka11", ""),
        broker(1, "dc2-kafka1", ""),
        broker(2, "kafka1", ""),
        broker(2, "kafka2", "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=2"),
        broker(2, "kafka2", "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=OUT:SASL_PLAINTEXT,IN:PLAINTEXT"),
        broker(2, "kafka2", "KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer"),
    ] {
        assert!(Container::new(&[]).refusal(&variables).contains("add this line to all of them"), "{variables}");
    }

    let with_flag = |pair: &str| {
        let flags = Overrides { set: vec![pair.to_owned()], kafka_env: Some(true), ..Overrides::default() };
        Container::new(&[]).load_with(&broker(2, "kafka2", ""), flags).map(drop)
    };
    with_flag("num.partitions=2").unwrap();
    let refusal = with_flag("listener.security.protocol.map=OUT:SASL_PLAINTEXT,IN:PLAINTEXT").unwrap_err();
    assert!(refusal.to_string().contains("add this line to all of them"), "{refusal}");
}

#[test]
fn numbered_brokers_without_zookeeper_connect_get_advice_on_what_to_add() {
    let voters = "1@kafka1:9190,2@kafka2:9190,3@kafka3:9190";
    let broker = |id: u8, more: &str| {
        format!(
            "KAFKA_BROKER_ID={id} KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3 \
             KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka{id}:9092 {more}"
        )
    };
    assert!(Container::new(&[]).start(&broker(1, "")).unwrap().1.contains(voters));
    assert!(Container::new(&[]).refusal(&broker(2, "")).contains(voters));
    Container::new(&[]).start(&broker(2, "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1")).unwrap();

    let member = Container::new(&[]);
    member.start(&broker(2, "KAFKA_ZOOKEEPER_CONNECT=z:2181")).unwrap();
    assert!(member.start(&broker(2, "")).unwrap().1.contains(voters));
    let (config, warnings) = member.start(&broker(2, &format!("KAFKA_CONTROLLER_QUORUM_VOTERS={voters}"))).unwrap();
    assert_eq!(config.coordinator.listen.to_string(), "[::]:9190");
    assert!(!warnings.contains(voters), "{warnings}");
}

#[test]
fn the_default_port_of_the_coordinator_gives_way_only_to_a_listener() {
    let address = |variables| Container::new(&[]).start(variables).unwrap().0.coordinator.listen.to_string();
    assert_eq!(address("KAFKA_LISTENERS=A://:9093,B://:9094"), "127.0.0.1:0");
    assert_eq!(address("KAFKA_LISTENERS=A://:9092"), "[::]:9093");
}

#[test]
fn bitnamis_controller_listener_needs_no_name() {
    let listeners = "LISTENERS=A://:9092,CONTROLLER://:9094";
    let (config, _) = Container::new(&[]).start(&format!("KAFKA_CFG_{listeners}")).unwrap();
    assert_eq!((config.coordinator.listen.port(), config.broker.listen.len()), (9094, 1));

    for other in [format!("KAFKA_{listeners}"), format!("KAFKA_CFG_{listeners} KAFKA_CFG_CONTROLLER_LISTENER_NAMES=A")]
    {
        assert!(Container::new(&[]).refusal(&other).contains("controller.listener.names=CONTROLLER"), "{other}");
    }
}

#[test]
fn a_new_container_advertises_localhost_to_its_host_only() {
    let advertised_hosts = |variables, has_data| {
        let container = Container::new(&[]);
        let gateway = u32::from_ne_bytes([198, 51, 100, 1]);
        container.write("proc/net/route", &format!("Iface\tDestination\tGateway\neth0\t00000000\t{gateway:08X}\t0003"));
        if has_data {
            container.write("var/lib/thalweg/coordinator/CURRENT", "");
        }
        container.start(variables).unwrap();
        let listener = container.start(variables).unwrap().0.listeners().unwrap().remove(0);
        let local = "198.51.100.2:9092".parse().unwrap();
        ["198.51.100.1", "198.51.100.3"].map(|peer| listener.advertised_address(peer.parse().unwrap(), local).host)
    };
    assert_eq!(advertised_hosts("", false), ["localhost", "198.51.100.2"]);
    assert_eq!(advertised_hosts("", true), ["198.51.100.2"; 2]);
    assert_eq!(advertised_hosts("KUBERNETES_SERVICE_HOST=a", false), ["198.51.100.2"; 2]);
    assert_eq!(advertised_hosts("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:9092", false), ["a"; 2]);
}

/// The fuzzer cannot link this binary, so seeded mutations of valid settings stand in for it.
#[test]
fn mutated_settings_are_accepted_or_refused_without_a_panic() {
    use rand::prelude::*;

    let valid = "process.roles=broker,controller node.id=0 controller.quorum.voters=0@a:9093,1@b:9093 \
         listeners=IN://[::1]:9092,CONTROLLER://:9093 controller.listener.names=CONTROLLER advertised.listeners=IN://a:9092 \
         listener.security.protocol.map=IN:PLAINTEXT,CONTROLLER:PLAINTEXT log.retention.hours=2 log.segment.bytes=1.5GiB \
         log.roll.ms=1h30m";
    let pieces: Vec<&str> =
        "|,|:|://|@|[|]|=|.|-|~|${|é|\0|e99|EiB|d|0|65536|2147483647|9223372036854775807|18446744073709551615"
            .split('|')
            .collect();
    let mut rng = StdRng::seed_from_u64(1);
    let mut accepted_count = 0;
    for _ in 0..3000 {
        let mut settings = pairs(valid);
        let value = settings.values_mut().choose(&mut rng).unwrap();
        let start = rng.random_range(0..=value.len());
        let end = value.len().min(start + rng.random_range(0..4));
        let insert: String = (0..rng.random_range(1..3)).map(|_| *pieces.choose(&mut rng).unwrap()).collect();
        value.replace_range(start..end, &insert);
        let text = settings.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ");
        let is_accepted = std::panic::catch_unwind(|| of_file(&text).is_ok());
        accepted_count += usize::from(is_accepted.unwrap_or_else(|_| panic!("{text}")));
    }
    assert!((100..2900).contains(&accepted_count), "{accepted_count} accepted");
}
