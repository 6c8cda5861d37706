//! `thalweg export --table`: a topic into an Iceberg table, which is also the only record of the export's progress.

mod bounds;
mod commit;
mod day_file;
mod lag;
mod plan;
mod ranges;
mod round;
mod spill;
mod topic;
mod writing;

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use thalweg_admin::failure::{Failure, FailureKind};
use thalweg_client::ClientError;
use thalweg_client::consumer::topic_partition;
use thalweg_common::text::printable;
use thalweg_common::tls_error::without_type_names;
use thalweg_common::values;
use thalweg_iceberg::{Catalog, Error, Login, TableName, properties};
use thalweg_model::Backoff;
use thalweg_security::Secret;

use self::round::{Ended, Rounds};
use self::topic::Topic;
use super::Export;
use super::destination::check_upload_size;
use crate::shared::output::note;
use crate::shared::stop::Stop;

#[derive(Debug, Args)]
#[group(conflicts_with_all = ["dir", "format", "to"])]
pub(super) struct TableOptions {
    /// Append to this Iceberg table instead of --dir; it is created if missing
    #[arg(long, value_name = "NAMESPACE.NAME", requires = "catalog", help_heading = HEADING)]
    pub table: Option<TableName>,
    /// The table's REST catalog. Its login is in THALWEG_CATALOG_TOKEN, THALWEG_CATALOG_TOKEN_FILE or
    /// THALWEG_CATALOG_CREDENTIAL
    #[arg(long, value_name = "URL", requires = "table", help_heading = HEADING)]
    catalog: Option<String>,
    /// The warehouse, if the catalog has several
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    warehouse: Option<String>,
    /// A setting of the catalog or its store, such as scope=all or s3.endpoint=URL; may be repeated
    #[arg(long, value_name = "KEY=VALUE", help_heading = HEADING)]
    catalog_property: Vec<String>,
    /// The folder of the table if it is created, such as s3://BUCKET/PREFIX [default: the catalog's choice]
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    location: Option<String>,
    /// If the table is created, do not partition it by day
    #[arg(long, help_heading = HEADING)]
    unpartitioned: bool,
    /// Keep exporting new records until stopped
    #[arg(long, help_heading = HEADING)]
    follow: bool,
    /// The time between two commits of --follow
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = values::timeout)]
    #[arg(requires = "follow", help_heading = HEADING)]
    interval: Duration,
    /// Neither merge manifests nor expire snapshots, because the catalog does
    #[arg(long, help_heading = HEADING)]
    no_upkeep: bool,
    /// Go on at --from wherever the table's position is no longer in the topic
    #[arg(long, conflicts_with = "follow", help_heading = HEADING)]
    reset: bool,
    /// Go on at the table's offsets in a copy of its topic, such as that of a promoted link
    #[arg(long, conflicts_with = "follow", help_heading = HEADING)]
    keep_offsets: bool,
}

pub(super) async fn run(export: &Export, name: &TableName) -> Result<(), Failure> {
    let mut stop = Stop::listen()?;
    let exported = async {
        let rounds = open(export, name).await?;
        repeat(rounds, &export.table).await.map_err(|failure| failure.at(&format!("table {name}")))
    };
    // A round may end at any point, because only its commit changes the table.
    tokio::select! {
        biased;
        () = stop.asked() => match export.table.follow {
            true => Ok(()),
            false => Err(Failure::interrupted("interrupted; repeat the command to resume")),
        },
        result = Box::pin(exported) => result,
    }
}

/// Fails at once, also with `--follow`: what does not answer at the start probably has a wrong address.
async fn open<'a>(export: &'a Export, name: &TableName) -> Result<Rounds<'a>, Failure> {
    let options = &export.table;
    let topic = match export.topics.as_slice() {
        [selection] if selection.partitions.is_empty() => topic_partition(&selection.topic, 0)?.topic,
        _ => {
            return Err(Failure::usage(
                "a table holds one topic with all its partitions; run an export for each topic",
            ));
        }
    };
    check_upload_size(export.max_file_bytes)?;
    // The parser's own error would quote the value, which may be a secret.
    let given = options.catalog_property.iter().map(|text| properties::parse(text)).collect::<Result<_, _>>();
    let given = given.map_err(|why| Failure::usage(printable(&why)).at("--catalog-property"))?;
    let (url, warehouse) = (options.catalog.as_deref().unwrap_or_default(), options.warehouse.as_deref());
    let catalog = Catalog::connect(url, warehouse, login()?, given, name.clone()).await.map_err(of_table)?;
    let topic = Topic { client: export.connection.open().await?, name: topic };
    topic.source().await?;
    if export.group.is_some() {
        lag::check_group(export, &topic.client.admin(), catalog.load().await.map_err(of_table)?.is_some()).await?;
    }
    let resolver = export.decoding.resolver(&export.connection).await?.map(Arc::new);
    Ok(Rounds { export, catalog, topic, resolver, has_seen_table: false, last_ends: None, remarks: Vec::new() })
}

async fn repeat(mut rounds: Rounds<'_>, options: &TableOptions) -> Result<(), Failure> {
    let mut failure_count = 0u32;
    loop {
        let started = Instant::now();
        let ended = match rounds.run().await {
            Err(failure) if is_transient(&failure) && (options.follow || failure_count < RETRIES) => {
                let pause = Backoff::from_millis(1_200, 64_000).wait(failure_count, rand::random());
                note(&format!("{}; trying again in {:.0} s", failure.message(), pause.as_secs_f64()));
                tokio::time::sleep(pause).await;
                failure_count += 1;
                // A resolver keeps to one of the registry's addresses, which may be gone for good.
                if let Ok(resolver) = rounds.export.decoding.resolver(&rounds.export.connection).await {
                    rounds.resolver = resolver.map(Arc::new);
                }
                continue;
            }
            ended => ended?,
        };
        failure_count = 0;
        match ended {
            Ended::Behind => {}
            Ended::Overtaken => note("another writer changed the table first; going on from its position"),
            Ended::UpToDate if !options.follow => return Ok(()),
            Ended::UpToDate => tokio::time::sleep(options.interval.saturating_sub(started.elapsed())).await,
        }
    }
}

fn login() -> Result<Option<Login>, Failure> {
    let variable = |name: &str| Some(std::env::var(name).ok()?.trim().to_owned()).filter(|text| !text.is_empty());
    let logins = [
        variable("THALWEG_CATALOG_TOKEN").map(Secret::new).map(Login::Token),
        variable("THALWEG_CATALOG_TOKEN_FILE").map(|path| Login::TokenFile(path.into())),
        variable("THALWEG_CATALOG_CREDENTIAL").map(Secret::new).map(Login::Credential),
    ];
    let mut logins = logins.into_iter().flatten();
    match (logins.next(), logins.next()) {
        (login, None) => Ok(login),
        (_, Some(_)) => Err(Failure::usage(
            "set only one of THALWEG_CATALOG_TOKEN, THALWEG_CATALOG_TOKEN_FILE and THALWEG_CATALOG_CREDENTIAL",
        )),
    }
}

fn is_transient(failure: &Failure) -> bool {
    failure.kind() == FailureKind::NoCluster
}

fn of_client(error: ClientError) -> Failure {
    if error.is_retriable() { Failure::no_cluster(Failure::from(error).message()) } else { error.into() }
}

fn of_table(error: Error) -> Failure {
    let message = printable(&without_type_names(&error.to_string()));
    match error {
        Error::Unavailable(_) => Failure::no_cluster(message),
        Error::Unusable(_) => Failure::failed(message),
    }
}

const HEADING: &str = "Iceberg table";
/// Of a round, without `--follow`.
const RETRIES: u32 = 3;
