//! `thalweg start --join`: adds a node to a running cluster.
//!
//! A coordinator checks the token and assigns the node's ids. The node stores them in `node.toml`, so later starts need no token.

mod ask;
pub(crate) mod follow;

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use thalweg_broker::config::security::Protocol;
use thalweg_common::file_argument::secret_input_name;
use thalweg_coordinator::JoinToken;
use thalweg_node_tls::Mode;
use thalweg_world::fs;
use thalweg_world::net::try_bind;
use tokio::time::{Instant, sleep};
use tracing::info;

use crate::node::config::join::JoinArguments;
use crate::node::config::membership::Membership;
use crate::node::config::{NodeConfig, Role};
use crate::node::identity;

/// What lets the node in, or where it will stand.
enum Given<'a> {
    Token(JoinToken),
    File(&'a Path),
}

/// Makes the node part of the cluster, if it is to join one and has not yet. The data directory is locked.
///
/// # Errors
/// One sentence with cause and remedy: a token that is garbled, foreign, revoked or expired; a data directory with data of
/// its own; listeners that the cluster could not reach; a port in use; no node that answers.
pub(super) async fn join(config: &mut NodeConfig, arguments: &JoinArguments) -> Result<()> {
    let token: Option<JoinToken> = arguments.token.as_deref().map(str::parse).transpose().context("--token")?;
    if let Some(known) = Membership::load(&config.data_dir)? {
        if let Some(token) = token.filter(|token| token.cluster_id != known.cluster_id) {
            bail!(
                "the data directory {} belongs to cluster {}, and the token is of cluster {}; leave --join and --token out to \
                 start the node where it belongs, or give --data-dir another directory",
                config.data_dir.display(),
                known.cluster_id,
                token.cluster_id
            );
        }
        return Ok(());
    }
    let Some(address) = &arguments.join else {
        if token.is_some() || arguments.token_file.is_some() {
            bail!("a token without --join HOST[:PORT]: name a coordinator of the cluster that the token is of");
        }
        return Ok(());
    };
    let given = match (token, &arguments.token_file) {
        (Some(token), _) => Given::Token(token),
        (None, Some(path)) => Given::File(path),
        (None, None) => bail!(
            "joining a cluster needs a token: make one on a node of that cluster with `thalweg cluster token create`, and give \
             it with --token, or in a file with --token-file"
        ),
    };
    check_is_new(config)?;
    let token = match given {
        Given::Token(token) => token,
        Given::File(path) => token_in(path).await?,
    };
    let mode = identity::mode(&config.parsed_properties()?, token.pin().is_some());
    if token.pin().is_some() && mode.is_none() {
        bail!("the token is of a cluster with node identity; leave node.authentication=off out");
    }
    check_listeners(config, address, mode)?;
    check_ports_are_free(config)?;
    let answer = ask::ask(config, address, &token).await?;
    let membership = Membership {
        cluster_id: answer.cluster_id,
        broker_id: config.has_role(Role::Broker).then_some(answer.broker_id),
        coordinator_id: config.has_role(Role::Coordinator).then_some(answer.coordinator_id),
        coordinators: answer.coordinators,
    };
    membership.store(&config.data_dir)?;
    info!(
        cluster_id = membership.cluster_id,
        broker_id = membership.broker_id,
        coordinator_id = membership.coordinator_id,
        "this node is part of the cluster"
    );
    membership.apply(config)
}

/// Waits for the token in a file that another process writes atomically, and may not have written yet.
async fn token_in(path: &Path) -> Result<JoinToken> {
    if path.to_str().is_some_and(|text| text.parse::<JoinToken>().is_ok()) {
        bail!("--token-file takes the path of a file, and got a token; give a token with --token");
    }
    let named = || format!("--token-file {}", secret_input_name(path));
    let deadline = Instant::now() + TOKEN_PATIENCE;
    let mut is_logged = false;
    loop {
        match thalweg_common::text_file::read(path) {
            Ok(text) if !text.trim().is_empty() => return text.trim().parse().with_context(named),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error).with_context(named),
        }
        if Instant::now() >= deadline {
            let patience = TOKEN_PATIENCE.as_secs();
            bail!(
                "{} has no token, for {patience} s: write one there with `thalweg cluster token create --out FILE`",
                named()
            );
        }
        if !std::mem::replace(&mut is_logged, true) {
            info!(path = %secret_input_name(path), "waiting for a token");
        }
        sleep(TOKEN_INTERVAL).await;
    }
}

/// Refuses a node that already has an identity, in its configuration or its data.
fn check_is_new(config: &NodeConfig) -> Result<()> {
    if config.broker.id.is_some() || config.coordinator.id.is_some() {
        bail!("the cluster assigns the ids of a joining node: leave broker.id and coordinator.id out");
    }
    if !config.coordinator.peers.is_empty() {
        bail!("coordinator.peers is for clusters with a static member list; leave it out together with --join");
    }
    let stores = [config.data_dir.join("coordinator")].into_iter();
    let metas = crate::node::config::log_dirs(config).into_iter().map(|dir| dir.join("meta.properties"));
    let found: Vec<PathBuf> = stores.chain(metas).filter(|path| fs::metadata(path).is_ok()).collect();
    let Some(found) = found.first() else { return Ok(()) };
    let cluster = cluster_of(found).map(|id| format!(", of cluster {id}")).unwrap_or_default();
    bail!(
        "the directory already holds a node's data ({}{cluster}); start it without --join where it belongs, or give \
         --data-dir an empty \
         directory",
        found.display()
    )
}

/// From a `meta.properties`.
fn cluster_of(path: &Path) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    let id = text.lines().find_map(|line| line.trim().strip_prefix("cluster.id="))?;
    Some(id.to_owned())
}

/// A node that listens for its own machine only is of no use to a cluster on others.
fn check_listeners(config: &NodeConfig, address: &str, mode: Option<Mode>) -> Result<()> {
    // Of a name that does not resolve the caller hears when it is called.
    let Some(local) = local_address(address).filter(|local| !local.is_loopback()) else { return Ok(()) };
    let unreachable = |what: &str, flag: &str, listen: SocketAddr| {
        let (port, any) = (listen.port(), if local.is_ipv6() { "[::]" } else { "0.0.0.0" });
        anyhow!(
            "the cluster at {address} cannot reach this node: {what} listens on {listen}, for this machine alone; give {flag} \
             {any}:{port} or {}",
            SocketAddr::new(local, port)
        )
    };
    // Without node identity, brokers cannot use each other's secured listeners.
    let (mut plain, properties) = (config.listeners()?, config.parsed_properties()?);
    plain.retain(|listener| {
        mode == Some(Mode::Required) || Protocol::of(&properties, &listener.name) == Protocol::Plaintext
    });
    if config.has_role(Role::Broker)
        && plain.iter().all(|listen| listen.address.ip().is_loopback())
        && let Some(listen) = plain.first()
    {
        return Err(unreachable("the broker", "--listen", listen.address));
    }
    let grpc = config.coordinator.listen;
    if config.has_role(Role::Coordinator) && grpc.ip().is_loopback() {
        return Err(unreachable("the coordinator", "--coordinator-listen", grpc));
    }
    Ok(())
}

/// The node opens its ports only after it has joined. If one were in use, it would exit and stay in the cluster as a node that is down.
fn check_ports_are_free(config: &NodeConfig) -> Result<()> {
    let mut ports = vec![(config.http.listen, "--http")];
    if config.has_role(Role::Coordinator) {
        ports.push((config.coordinator.listen, "--coordinator-listen"));
    }
    if config.has_role(Role::Broker) {
        ports.extend(config.listeners()?.iter().map(|listener| (listener.address, "--listen")));
    }
    if let Some(address) = config.schema_registry.listen.0.filter(|_| !config.schema_registry.optional) {
        ports.push((address, "--schema-registry"));
    }

    for (address, flag) in ports {
        if try_bind(address).is_err_and(|error| error.kind() == ErrorKind::AddrInUse) {
            bail!("cannot listen on {address}: the port is in use; choose another address with {flag}");
        }
    }
    Ok(())
}

/// From which of this machine's addresses another one is reached. Nothing is sent.
pub(super) fn local_address(to: &str) -> Option<IpAddr> {
    let any: [SocketAddr; 2] = [([0, 0, 0, 0], 0).into(), (Ipv6Addr::UNSPECIFIED, 0).into()];
    any.into_iter().find_map(|any| {
        let socket = UdpSocket::bind(any).ok()?;
        socket.connect(to).ok()?;
        Some(socket.local_addr().ok()?.ip())
    })
}

/// How long a start waits for the token file. A restart waits again.
const TOKEN_PATIENCE: Duration = Duration::from_secs(60);
const TOKEN_INTERVAL: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::config::membership::tests::{config, membership};

    fn refused(config: &mut NodeConfig, join: Option<&str>, token: Option<&str>) -> String {
        let arguments = JoinArguments {
            join: join.map(str::to_owned),
            token: token.map(str::to_owned),
            ..JoinArguments::default()
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        format!("{:#}", runtime.block_on(super::join(config, &arguments)).unwrap_err())
    }

    #[test]
    fn a_node_that_cannot_join_fails_with_the_reason_before_any_request() {
        let folder = tempfile::tempdir().unwrap();
        let token = JoinToken::new("AAAAAAAAAAAAAAAAAAAAAA", 1, [1; 16]).to_string();
        let other = JoinToken::new("BAAAAAAAAAAAAAAAAAAAAA", 1, [1; 16]).to_string();
        let mut config = config(folder.path());
        assert!(refused(&mut config, Some("127.0.0.1:1"), None).contains("token create"));
        assert!(refused(&mut config, None, Some(&token)).contains("--join HOST"));
        assert!(refused(&mut config, Some("127.0.0.1:1"), Some("nonsense")).contains("no token"));
        assert!(refused(&mut config, Some("127.0.0.1:1"), Some(&token[..token.len() - 1])).contains("garbled"));
        config.broker.id = Some(1);
        assert!(refused(&mut config, Some("127.0.0.1:1"), Some(&token)).contains("assigns the ids"));
        config.broker.id = None;
        config.coordinator.peers = vec!["1@a:1".to_owned()];
        assert!(refused(&mut config, Some("127.0.0.1:1"), Some(&token)).contains("coordinator.peers"));
        config.coordinator.peers.clear();
        std::fs::create_dir(folder.path().join("logs")).unwrap();
        std::fs::write(folder.path().join("logs/meta.properties"), "version=1\ncluster.id=other\n").unwrap();
        let has_data = refused(&mut config, Some("127.0.0.1:1"), Some(&token));
        assert!(has_data.contains("of cluster other") && has_data.contains("empty directory"), "{has_data}");
        membership().store(folder.path()).unwrap();
        let foreign = refused(&mut config, Some("127.0.0.1:1"), Some(&other));
        assert!(foreign.contains("belongs to cluster AAAA") && foreign.contains("of cluster BAAA"), "{foreign}");
    }

    #[test]
    fn a_node_with_a_port_in_use_does_not_join() {
        let folder = tempfile::tempdir().unwrap();
        let token = JoinToken::new("AAAAAAAAAAAAAAAAAAAAAA", 1, [1; 16]).to_string();
        let free = SocketAddr::from(([127, 0, 0, 1], 0));
        let other_process = std::net::TcpListener::bind(free).unwrap();
        let taken = other_process.local_addr().unwrap();

        for flag in ["--http", "--coordinator-listen", "--listen", "--schema-registry"] {
            let address = |of: &str| if of == flag { taken } else { free };
            let mut config = config(folder.path());
            config.http.listen = address("--http");
            config.coordinator.listen = address("--coordinator-listen");
            config.broker.listen = vec![address("--listen").to_string().parse().unwrap()];
            config.schema_registry.listen.0 = Some(address("--schema-registry"));

            let message = refused(&mut config, Some(&taken.to_string()), Some(&token));
            assert!(message.contains(&format!("{taken}: the port is in use")) && message.ends_with(flag), "{message}");
        }
    }

    #[test]
    fn a_node_for_its_own_machine_does_not_join_a_cluster_elsewhere() {
        let folder = tempfile::tempdir().unwrap();
        let config = config(folder.path());
        check_listeners(&config, "127.0.0.1:9093", None).unwrap();
        // A machine without a way out has nowhere else to join either.
        if local_address("192.0.2.1:9093").is_some_and(|local| !local.is_loopback()) {
            let message = check_listeners(&config, "192.0.2.1:9093", None).unwrap_err().to_string();
            assert!(message.contains("--listen 0.0.0.0:9092"), "{message}");
        }
    }
}
