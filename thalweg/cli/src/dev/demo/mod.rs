//! `thalweg dev --demo`: a small shop that runs as a client of the new cluster.

mod directory;
mod records;
mod shop;
mod workers;

use std::net::SocketAddr;
use std::path::Path;
use std::thread;

use anyhow::{Result, bail};
use thalweg_client::{Client, ClientConfig};
use thalweg_common::text::shell_word;
use thalweg_model::NodeId;
use thalweg_node::process::stdio;
use thalweg_world::net::own_address;

use self::shop::Shop;
use super::DevArguments;
use crate::shared::stop::Stop;

/// With `--demo`, takes the data directory.
///
/// # Errors
/// The directory holds other data, or the schema registry is off.
pub(super) fn prepare(arguments: &DevArguments) -> Result<()> {
    if !arguments.demo {
        return Ok(());
    }
    if arguments.schema_registry().listen.0.is_none() {
        bail!("the demo's orders have a schema; give --schema-registry an address, or leave it out");
    }
    directory::claim(&arguments.data_dir)
}

/// The commands that the banner suggests.
pub(super) fn next_steps(kafka: &str, registry: &str) -> String {
    format!(
        "thalweg topic consume orders --decode -b {kafka} --schema-registry {}
  thalweg group describe analytics -b {kafka}
  thalweg topic consume dlq.mail -e -b {kafka}",
        shell_word(registry)
    )
}

/// Fills the cluster, prints the banner, and runs the shop until a signal. `kafka` has one address of each node.
///
/// The cluster keeps running without the shop, because its user may have changed it on purpose.
pub(super) fn start(data_dir: &Path, kafka: &[SocketAddr], registry: &str, banner: String) {
    let (data_dir, registry) = (data_dir.to_owned(), registry.to_owned());
    let kafka: Vec<String> = kafka.iter().map(|address| own_address(*address).to_string()).collect();
    thread::spawn(move || {
        let mut banner = Some(banner);
        let mut announce = || {
            if let Some(banner) = banner.take() {
                stdio::say(&banner);
            }
        };
        if let Err(error) = run(&data_dir, &kafka, &registry, &mut announce) {
            announce();
            stdio::complain(&error.context("the cluster runs on without the demo's shop"));
        }
    });
}

fn run(data_dir: &Path, kafka: &[String], registry: &str, announce: &mut dyn FnMut()) -> Result<()> {
    let work = async {
        let client = connect(kafka).await?;
        let mut shop = Shop::open(&client, data_dir, registry).await?;
        let sell = async {
            shop.wait_for_workers().await;
            announce();
            shop.sell().await
        };
        tokio::select! {
            biased;
            outcome = sell => outcome,
            never = workers::run(&client) => match never {},
        }
    };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut stop = Stop::listen_without_exit()?;
        tokio::select! {
            biased;
            () = stop.asked() => Ok(()),
            outcome = work => outcome,
        }
    })
}

/// Ignores the advertised addresses, which from here may lead nowhere or to another cluster.
async fn connect(kafka: &[String]) -> Result<Client> {
    let client = Client::connect(ClientConfig::new(&kafka.join(",")).client_id("shop")).await?;
    for (id, address) in (1..).zip(kafka) {
        client.set_broker_address(NodeId(id), address.clone());
    }
    // A single node chooses its id.
    if let [address] = kafka {
        client.metadata().brokers.keys().for_each(|id| client.set_broker_address(*id, address.clone()));
    }
    Ok(client)
}
