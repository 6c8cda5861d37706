//! A transactional load from our client. Its histories have the format of `thalweg_chaos::transactions::history`.

mod reader;
mod writer;

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use clap::{Parser, ValueEnum};
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Client, ClientConfig, ClientError, TopicPartition};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

/// Writes or reads TOPIC and TOPIC-compacted until SIGTERM.
#[derive(Parser)]
struct Options {
    role: Role,
    /// host:port,...
    brokers: String,
    topic: String,
    /// Of each topic; histories number those of the compacted topic from here on
    partition_count: i32,
    /// The directory for histories
    histories: PathBuf,
    name: String,
    /// Concurrent producers; every second one uses protocol v1
    #[arg(long, default_value_t = 8)]
    producers: i64,
}

#[derive(Clone, Copy, ValueEnum)]
enum Role {
    Write,
    Read,
    /// Waits for all transactions to end, reads everything and exits
    ReadOut,
}

/// What the tasks of the process share.
struct Run {
    options: Options,
    /// Indexed by the partition numbers of the histories.
    partitions: Vec<TopicPartition>,
    is_stopping: AtomicBool,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let options = Options::parse();
    let mut partitions = Vec::new();
    for topic in [options.topic.clone(), format!("{}-compacted", options.topic)] {
        for index in 0..options.partition_count {
            partitions.push(topic_partition(&topic, index)?);
        }
    }
    let run = Arc::new(Run { options, partitions, is_stopping: AtomicBool::new(false) });
    let (mut term, stopped) = (signal(SignalKind::terminate())?, Arc::clone(&run));
    tokio::spawn(async move {
        term.recv().await;
        stopped.is_stopping.store(true, Ordering::Relaxed);
    });
    match run.options.role {
        Role::Read => reader::follow(&run).await,
        Role::ReadOut => reader::read_out(&run).await,
        Role::Write => {
            let mut writers: JoinSet<_> =
                (1..=run.options.producers).map(|n| writer::write(Arc::clone(&run), n)).collect();
            while let Some(result) = writers.join_next().await {
                result??;
            }
            Ok(())
        }
    }
}

impl Run {
    fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// The short timeouts leave requests behind in paused and disconnected brokers.
    async fn connect(&self) -> Result<Client> {
        let config = ClientConfig {
            request_timeout: Duration::from_secs(4),
            connect_timeout: Duration::from_secs(2),
            backoff_max: Duration::from_millis(250),
            metadata_max_age: Duration::from_secs(5),
            ..ClientConfig::new(&self.options.brokers)
        };
        retrying(|| Client::connect(config.clone())).await
    }

    fn create_history(&self, name: &str) -> Result<BufWriter<File>> {
        let path = self.options.histories.join(name);
        let mut history = BufWriter::new(File::create(&path).with_context(|| path.display().to_string())?);
        writeln!(history, "client {name}")?;
        Ok(history)
    }
}

/// Repeats a call until the cluster has recovered.
async fn retrying<T, F: Future<Output = Result<T, ClientError>>>(call: impl Fn() -> F) -> Result<T> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match call().await {
            Err(error) if error.is_retriable() && Instant::now() < deadline => tokio::time::sleep(PAUSE).await,
            result => return Ok(result?),
        }
    }
}

fn micros() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros()
}

const PATIENCE: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(100);
