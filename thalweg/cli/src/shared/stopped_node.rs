//! Replaces the store of a stopped coordinator, for `coordinator recover` and `cluster restore`.

use std::io::{self, BufReader, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_broker::{Identity, stored_identity};
use thalweg_common::format::list;
use thalweg_common::time;
use thalweg_coordinator::registry::features::VERSION;
use thalweg_coordinator::shell::backup::Registries;
use thalweg_coordinator::shell::restore::restore;
use thalweg_coordinator::store::Snapshots;
use thalweg_coordinator::{CoordinatorPeer, KvStore, MemStore, stored_node_id};
use thalweg_node::config::{self, NodeConfig, Overrides, Role};
use thalweg_node::data_dir::coordinator::CoordinatorDir;
use thalweg_node::recovery::rebuild;
use thalweg_node::{data_dir, identity};
use thalweg_proto::SERVING_LEVEL_MIN;
use thalweg_world::disk::RealDisk;

use super::confirm::Confirm;
use super::output::note;

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// The node's configuration file
    #[arg(long, env = "THALWEG_CONFIG")]
    config: Option<PathBuf>,
    /// The node's data directory
    #[arg(long, env = "THALWEG_DATA_DIR")]
    data_dir: Option<PathBuf>,
    /// The node's coordinator id, if neither its configuration nor its store has it
    #[arg(long, env = "THALWEG_COORDINATOR_ID", value_parser = clap::value_parser!(u64).range(1..))]
    coordinator_id: Option<u64>,
    /// The coordinators, id@host:port with commas between, if the node is started with this option
    #[arg(long, env = "THALWEG_COORDINATOR_PEERS", value_delimiter = ',')]
    coordinator_peers: Vec<CoordinatorPeer>,
    /// With node identity, to query the other coordinators: a directory with ca.pem, and with ca.key or admin.pem and
    /// admin.key [default: the node's node.tls.dir]
    #[arg(long, env = "THALWEG_IDENTITY_DIR", value_name = "DIR")]
    identity_dir: Option<PathBuf>,
    /// Do not wait for these brokers. Records that only they have may be lost
    #[arg(long, value_name = "IDS", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    without_brokers: Vec<i32>,
    #[command(flatten)]
    pub confirm: Confirm,
}

/// A node whose data directory is locked.
pub(crate) struct StoppedNode {
    config: NodeConfig,
    dir: CoordinatorDir,
    store: io::Result<MemStore>,
    pub broker: Option<Identity>,
    _lock: data_dir::DataDirLock,
}

impl Target {
    pub(crate) fn config(&self) -> Result<NodeConfig, Failure> {
        let overrides = Overrides {
            data_dir: self.data_dir.clone(),
            coordinator_id: self.coordinator_id,
            coordinator_peers: self.coordinator_peers.clone(),
            ..Overrides::default()
        };
        let config = NodeConfig::read(self.config.as_deref(), overrides)
            .map_err(|cause| Failure::usage(format!("{cause:#}")))?;
        if !config.has_role(Role::Coordinator) {
            return Err(Failure::usage("this node is not a coordinator; run the command on one that is"));
        }
        Ok(config)
    }

    pub(crate) async fn replace_store(&self, node: &StoppedNode, registries: &Registries) -> Result<(), Failure> {
        self.check_others(node, registries).await?;
        self.explain(&node.config, registries);
        self.confirm.ask()?;
        node.replace(|store, own| restore(store, registries, own, &self.without_brokers, time::now()))
    }

    /// Whether the node will start as a broker with a new id, while the cluster waits for all old ones.
    pub(crate) fn would_await_own_broker(&self, node: &StoppedNode) -> bool {
        let is_new = node.config.has_role(Role::Broker) && node.broker.is_none() && node.config.broker.id.is_none();
        is_new && self.without_brokers.is_empty()
    }

    /// Refuses while the node's peers have a leader.
    pub(crate) async fn check_others(&self, node: &StoppedNode, registries: &Registries) -> Result<(), Failure> {
        let tls = match &self.identity_dir {
            Some(dir) => Some(identity::admin_tls(dir).map_err(failed)?),
            // None is needed if the other coordinators are down.
            None => identity::Files::of(&node.config).and_then(|files| identity::admin_tls(&files.provided)).ok(),
        };
        for peer in rebuild::survey(&rebuild::other_coordinators(&node.config).map_err(failed)?, tls.as_ref()).await {
            let peer = peer.map_err(|cause| {
                Failure::failed(format!("{cause}; it may have a majority. Give --identity-dir DIR, or stop it first"))
            })?;
            if peer.is_stranger_to(registries.state().cluster_id()) {
                continue;
            }
            let id = peer.node.id;
            if peer.has_quorum {
                return Err(Failure::failed(format!(
                    "coordinator {id} leads a working majority; start this node and it is rebuilt from the others. To replace \
                     the registries all the same, stop every coordinator first"
                )));
            }
            if peer.node.last_log_id.is_some_and(|last| last.index > registries.index()) {
                note(&format!(
                    "Coordinator {id} has newer entries: `thalweg coordinator recover` there would lose less."
                ));
            }
        }
        Ok(())
    }

    fn explain(&self, config: &NodeConfig, registries: &Registries) {
        let state = registries.state();
        let (id, dir) = (config.coordinator.number(), config.data_dir.display());
        note(&format!("Coordinator {id} in {dir} becomes the only voter, with {}.", summary(registries)));
        note("The other coordinators set their stores aside and are rebuilt from this one.\n\nWhat may be lost\n");
        registries.consequences().iter().for_each(|line| note(line));
        let raises_level = (1..SERVING_LEVEL_MIN).contains(&state.feature_level(VERSION));
        if raises_level || !self.without_brokers.is_empty() {
            note("Also lost:");
        }
        if !self.without_brokers.is_empty() {
            note(&format!("  - acknowledged records that only brokers {} have", list(&self.without_brokers)));
            for id in self.without_brokers.iter().filter(|id| state.brokers().all(|(known, _)| known.0 != **id)) {
                note(&format!("    (this metadata has no broker {id}: check the id, unless that broker is newer)"));
            }
            let stranded = state.partitions().filter(|(_, _, partition)| {
                partition.isr.iter().chain(&partition.elr).all(|id| self.without_brokers.contains(&id.0))
            });
            let names: Vec<String> = stranded
                .map(|(topic, index, _)| format!("{}:{index}", state.topic_name(topic).unwrap_or_default()))
                .collect();
            if !names.is_empty() {
                let examples = list(names.iter().take(EXAMPLES_MAX));
                note(&format!(
                    "    (no other broker is known to be in sync for {} partitions, such as {examples})",
                    names.len()
                ));
            }
        }
        if raises_level {
            note(&format!(
                "  - the way back to a release before 0.7.0: thalweg.version is raised to {SERVING_LEVEL_MIN}"
            ));
        }
        let awaited = state.brokers().map(|(id, _)| id.0).filter(|id| !self.without_brokers.contains(id));
        note(&format!(
            "\nNewer topics and partitions are kept. The cluster serves again once brokers {} and any newer ones have started\n\
             under their ids. With --without-brokers, name those that will not, or that lost their data and have no broker.id.",
            list(awaited)
        ));
    }
}

impl StoppedNode {
    pub(crate) fn open(mut config: NodeConfig) -> Result<StoppedNode, Failure> {
        thalweg_node::data_dir::kafka::refuse_for_node(&config).map_err(failed)?;
        let lock = data_dir::lock_data_dir(&config.data_dir).map_err(failed)?;
        let dir = CoordinatorDir::new(&config.data_dir);
        let store = dir.salvage();
        let stored_id = store.as_ref().ok().and_then(|store| stored_node_id(store));
        config.coordinator.id = config.coordinator.id.or(stored_id);
        let broker = stored_identity(&RealDisk, &config::log_dirs(&config)).map_err(failed)?;
        Ok(StoppedNode { config, dir, store, broker, _lock: lock })
    }

    pub(crate) fn data_dir(&self) -> &Path {
        &self.config.data_dir
    }

    /// Replaces the store by one that `fill` writes for this coordinator.
    pub(crate) fn replace(
        &self,
        fill: impl FnOnce(&Arc<dyn KvStore>, CoordinatorPeer) -> io::Result<()>,
    ) -> Result<(), Failure> {
        let section = &self.config.coordinator;
        // The coordinator corrects its own address when it starts.
        let own = CoordinatorPeer { id: section.number(), address: section.listen.to_string() };
        config::mark_if_new(self.data_dir())?;
        if let Some(kept) = self.dir.replace(|store| fill(store, own))? {
            note(&format!("The old store is kept in {}.", kept.display()));
        }
        note("Done. Start this node first, then the others. Do not run this command on them.");
        Ok(())
    }

    pub(crate) fn stored_registries(&self) -> io::Result<Registries> {
        Registries::from_store(self.store.as_ref().map_err(|cause| io::Error::new(cause.kind(), cause.to_string()))?)
    }

    /// The store or the snapshot, whichever goes further; without either, only what the brokers know.
    pub(crate) fn best_registries(&self) -> Result<Registries, Failure> {
        let stored = match self.stored_registries() {
            Err(cause) if matches!(cause.kind(), ErrorKind::InvalidData | ErrorKind::NotFound) => {
                note(&format!("The coordinator's store cannot be read: {cause}"));
                None
            }
            stored => Some(stored?),
        };
        // A node that lost all of its coordinator's files has founded another cluster.
        let is_ours = |found: &Registries| {
            self.broker.as_ref().is_none_or(|broker| found.state().cluster_id() == Some(broker.cluster_id.as_str()))
        };
        if let Some(best) = self.snapshot().into_iter().chain(stored).filter(is_ours).max_by_key(Registries::index) {
            return Ok(best);
        }
        let broker = self.broker.as_ref().ok_or_else(|| {
            Failure::failed(
                "there is nothing to recover from here; use another node, or `thalweg cluster restore FILE`",
            )
        })?;
        note(
            "No metadata is left here. Topics come back from the brokers, but ALL committed offsets, users and ACLs are lost.",
        );
        note("A node with security.bootstrap.password.file creates the user admin again, with that file's password.");
        note("If there is a backup or another coordinator with a store, use that instead.");
        Ok(Registries::from_broker(broker.cluster_id.clone(), broker.node_id.0)?)
    }

    fn snapshot(&self) -> Option<Registries> {
        let path = Some(self.dir.store_path().join("snapshots")).filter(|path| path.is_dir())?;
        Registries::from_snapshot(BufReader::new(Snapshots::in_dir(&path).ok()?.open_newest().ok()??)).ok()
    }
}

pub(crate) fn summary(registries: &Registries) -> String {
    let state = registries.state();
    format!(
        "the metadata of cluster {} as of {} (entry {}; topics: {}, partitions: {}, groups: {})",
        state.cluster_id().unwrap_or_default(),
        registries.time().map_or_else(|| "an unknown time".to_owned(), time::format),
        registries.index(),
        state.topics().count(),
        state.partitions().count(),
        state.groups().count()
    )
}

fn failed(cause: impl Into<anyhow::Error>) -> Failure {
    Failure::failed(format!("{:#}", cause.into()))
}

const EXAMPLES_MAX: usize = 10;
