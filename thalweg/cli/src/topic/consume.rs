//! `thalweg topic consume`: records to stdout.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::{Args, ValueEnum};
use thalweg_admin::failure::Failure;
use thalweg_admin::gaps::behind_transactions;
use thalweg_admin::group::intent::refuse_share_id;
use thalweg_client::admin::GroupKind;
use thalweg_client::consumer::{Assignor, topic_partition};
use thalweg_client::{ClientError, Consumer, ConsumerConfig, GroupProtocol, Isolation, OffsetReset, TopicInfo};
use thalweg_common::format::grouped;
use thalweg_common::search::Search;
use thalweg_common::text::shell_word;
use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, TopicPartition};

use super::absence::Absence;
use super::bounds::{Bounds, Span};
use super::console;
use super::consume_share::Worker;
use super::merge::{self, Merge};
use super::new_topics::NewTopics;
use super::printing::Printing;
use super::reading::Reading;
use super::scope::Scope;
use super::start::StartPoint;
use super::view::{View, ViewOptions};
use super::workers::Workers;
use crate::shared::connection::Connection;
use crate::shared::output::{note, print_line};
use crate::shared::patterns::{matcher, matching_topics, no_match};
use crate::shared::record_format::Printer;
use crate::shared::registry::RegistryOptions;

#[derive(Debug, Args)]
#[command(
    after_help = "Without -G, reads every partition from the beginning and commits nothing. With -G, joins the\n\
                        group, resumes from its offsets and commits the records that it has printed."
)]
pub(crate) struct Consume {
    #[arg(required = true, value_name = "TOPIC")]
    pub(super) topics: Vec<String>,
    /// Each TOPIC is a regular expression for whole names. Without an end or --share, new topics are read too
    #[arg(short, long)]
    regex: bool,
    /// The start: beginning, end, an offset, -10 (before the end), a time (2026-01-31T12:00 in UTC, or @1767225600000)
    /// or an age (2h). With -G, beginning or end for partitions without a committed offset [default: beginning]
    #[arg(short, long, visible_alias = "from", alias = "since", value_name = "START", allow_hyphen_values = true)]
    offset: Option<StartPoint>,
    /// Stop before this position, written like the start, or at the current end if that comes first. Times select each
    /// record by its own timestamp; with -G, a time ends each partition at its first record of that time or later
    #[arg(long, alias = "until", value_name = "END", allow_hyphen_values = true, conflicts_with = "share", value_parser = StartPoint::parse_end)]
    to: Option<StartPoint>,
    /// The same as -o beginning
    #[arg(long, conflicts_with = "offset")]
    from_beginning: bool,
    /// Only this partition; may be repeated
    #[arg(short, long = "partition", alias = "partitions", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..), conflicts_with = "group")]
    partitions: Vec<i32>,
    /// Stop at the current end of each partition
    #[arg(short, long)]
    exit: bool,
    /// Stop after this many records
    #[arg(short = 'c', visible_short_alias = 'n', long, visible_aliases = ["num", "max-messages"], value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Print only the number of records; implies -e
    #[arg(long, conflicts_with_all = ["group", "format", "key_delimiter", "json", "merge"])]
    count_only: bool,
    /// Merge the partitions by timestamp, each in its own order; implies -e
    #[arg(long, conflicts_with = "group")]
    merge: bool,
    /// %s value, %k key, %h headers, %t topic, %p partition, %o offset, %T timestamp, %I timestamp as a date and time
    /// in UTC, %S %K lengths, %R length as 4 bytes, \n \t \xFF; or json [default: '%s\n']
    #[arg(short, long, value_name = "FORMAT")]
    format: Option<String>,
    /// Print the key and this delimiter before the value
    #[arg(short = 'K', long, value_name = "DELIMITER", conflicts_with_all = ["format", "json"])]
    key_delimiter: Option<String>,
    /// One JSON object a line, as --format json
    #[arg(short = 'J', long, conflicts_with = "format")]
    json: bool,
    /// Read as a member of this group
    #[arg(short = 'G', visible_short_alias = 'g', long)]
    group: Option<String>,
    /// Assignors in order of preference; may be repeated [default: range, cooperative-sticky]. With --protocol
    /// consumer: one of uniform, range and load
    #[arg(long = "assignor", value_name = "NAME", value_parser = assignors(), requires = "group")]
    assignors: Vec<String>,
    /// The group protocol [default: classic]
    #[arg(long, visible_alias = "group-protocol", requires = "group")]
    protocol: Option<Protocol>,
    /// Read the topics as a queue: -G names a share group, and each record is accepted after it is printed
    #[arg(long, requires = "group", conflicts_with_all = ["protocol", "assignors", "partitions"])]
    share: bool,
    /// Leave out aborted records, and wait for open transactions [default]
    #[arg(long, alias = "read-committed")]
    committed: bool,
    /// Also print the records of aborted and open transactions
    #[arg(long, alias = "read-uncommitted", conflicts_with = "committed")]
    uncommitted: bool,
    /// Print the number of records at the end
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    view: ViewOptions,
    #[command(flatten)]
    pub(super) connection: Connection,
    #[command(flatten)]
    registry: RegistryOptions,
    #[arg(skip)]
    pub(super) console: Option<console::Output>,
    /// A member commits nothing.
    #[arg(skip)]
    keeps_offsets: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Protocol {
    /// One of the members assigns the partitions
    Classic,
    /// The coordinator assigns them (KIP-848)
    Consumer,
}

/// The names of both protocols.
fn assignors() -> PossibleValuesParser {
    PossibleValuesParser::new(Assignor::ALL.map(Assignor::name).into_iter().chain(["uniform", "load"]))
}

impl Consume {
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        self.take_properties()?;
        if self.offset.zip(self.to).is_some_and(|(start, end)| start.is_after(end)) {
            return Err(Failure::usage("--to is before the start; ages count back from now, as in --from 2h --to 1h"));
        }
        let printer = self.printer()?;
        let (protocol, mut config) = (self.group_protocol()?, self.config()?);
        let mut view = View::open(printer, self.search(), &self.view, &self.registry, &self.connection).await?;
        view.formatter = self.console.as_ref().map(|console| console.formatter.clone());
        let client = self.connection.open().await?;
        let mut matches_name = None;
        if self.regex {
            matches_name = Some(matcher(&self.topics)?);
            let matching = matching_topics(&client.admin(), &self.topics).await?;
            self.topics = matching.into_iter().map(|topic| topic.name).collect();
        }
        let (described, mut topics) = (client.fetch_topics(self.topics.clone(), false).await?, Vec::new());
        for topic in &self.topics {
            match described[topic].clone() {
                Err(ClientError::UnknownTopic { .. }) if self.regex => {}
                found => topics.push(found?),
            }
        }
        if topics.is_empty() {
            return Err(no_match());
        }
        if let Some(group) = self.group.as_deref().filter(|_| self.share) {
            let (count_max, exits_when_drained) = (self.count.unwrap_or(u64::MAX), self.exit);
            let mut worker = Worker { client: &client, group, topics: &topics, view, count_max, exits_when_drained };
            let start = self.offset.or(self.from_beginning.then_some(StartPoint::Beginning));
            let isolation = (self.committed || self.uncommitted).then(|| self.isolation());
            worker.configure(start, isolation, &self.connection.commands()).await?;
            return worker.run().await.map(|count| self.note_count(count));
        }
        if let Some(group) = self.group.as_deref().filter(|_| self.protocol.is_none()) {
            refuse_share_id(&client.admin(), group, "add --share, or choose a --protocol").await?;
        }

        let from = self.offset.unwrap_or(StartPoint::Beginning);
        if from == StartPoint::Stored && self.group.is_none() {
            return Err(Failure::usage("-o stored needs a group: -G GROUP"));
        }
        let span = Span { from, to: self.end(), isolation: self.isolation(), skips_deleted: self.regex };
        let partitions = self.wanted_partitions(&topics)?;
        let merge = self.merge.then(|| Merge::new(&partitions));
        if self.merge {
            config.partition_bytes_max = merge::fetch_bytes(partitions.len());
            // A fetch that waits at the end of one partition would hold up the one that the merge needs next.
            config.fetch_wait = Duration::from_millis(10);
        }
        let bounds = Bounds::find(&client, partitions, span).await?;
        if !self.uncommitted && span.to == Some(StartPoint::End) {
            let found = bounds.ends.keys().cloned().collect_tree();
            if let Some(warning) = behind_transactions(&client, &found).await? {
                note(&format!("warning: {warning}"));
            }
        }
        let mut consumer = Consumer::with_protocol(&client, config, protocol)?;
        let is_member = self.group.is_some();
        if is_member {
            consumer.subscribe(&self.topics)?;
        } else {
            consumer.assign(bounds.starts.clone())?;
        }

        let matches_name = matches_name.filter(|_| !bounds.has_end());
        let scope = Scope {
            client: &client,
            new_topics: matches_name.map(|matches| NewTopics::watch(&client, &topics, matches)),
            topics,
            indexes: &self.partitions,
            is_member,
            bounds,
            absence: Absence::default(),
            held: BTreeSet::new(),
            last_unread: Vec::new(),
        };
        let view = Arc::new(view);
        let printing = Printing::open(Arc::clone(&view), is_member, self.count.unwrap_or(u64::MAX))?;
        let idle_max = self.console.as_ref().and_then(|console| console.idle_max);
        let mut reading = Reading { scope, workers: Workers::new(view), merge, printing, idle_max };
        let result = reading.run(&mut consumer).await;
        // In a group what is printed is stored now.
        let closed = consumer.close().await;
        self.note_count(reading.printing.printed_count);
        if let (Err(failure), Some(group)) = (&result, &self.group)
            && failure.error_code() == Some(ErrorCode::InconsistentGroupProtocol)
            && client.admin().group_details(group).await.is_ok_and(|details| details.kind == GroupKind::Share)
        {
            return Err(Failure::failed(format!("group {} is a share group; add --share", shell_word(group))));
        }
        result?;
        if self.count_only {
            if reading.printing.stop.was_asked() {
                return Err(Failure::interrupted("the count is incomplete"));
            }
            print_line(&reading.printing.printed_count.to_string())?;
        }
        Ok(closed?)
    }

    /// Where the reading stops. A record that came late lies after newer ones, so only a group stops at a time.
    fn end(&self) -> Option<StartPoint> {
        match self.to {
            Some(StartPoint::Time(_)) if self.group.is_none() => Some(StartPoint::End),
            to => to.or((self.exit || self.count_only || self.merge).then_some(StartPoint::End)),
        }
    }

    /// A group would commit the records of other times, and a reader without an end would hide a host with a slow clock.
    fn search(&self) -> Search {
        let selects_by_time = self.group.is_none() && self.end().is_some();
        let time = |point: Option<StartPoint>| point.and_then(StartPoint::time).filter(|_| selects_by_time);
        Search { from: time(self.offset), to: time(self.to), ..self.view.search() }
    }

    /// Flags override the file of --command-config.
    fn take_properties(&mut self) -> Result<(), Failure> {
        if self.group.is_none() && self.partitions.is_empty() && !self.count_only && !self.merge {
            self.group = self.connection.take_property("group.id", |id| Ok(id.to_owned()))?;
        }
        if self.group.is_some() && !self.share && self.protocol.is_none() {
            self.protocol = self
                .connection
                .take_property("group.protocol", |name| <Protocol as clap::ValueEnum>::from_str(name, true))?;
        }
        if self.offset.is_none() && !self.from_beginning {
            self.offset = self.connection.take_property("auto.offset.reset", str::parse)?;
        }
        let is_committed = |level: &str| match level {
            "read_committed" => Ok(true),
            "read_uncommitted" => Ok(false),
            _ => Err("expected read_committed or read_uncommitted".to_owned()),
        };
        if let Some(is_committed) = self.connection.take_property("isolation.level", is_committed)?
            && !self.committed
            && !self.uncommitted
        {
            (self.committed, self.uncommitted) = (is_committed, !is_committed);
        }
        if self.group.is_some() {
            let is_off = |text: &str| match text.to_ascii_lowercase().as_str() {
                "true" => Ok(false),
                "false" if self.share => Err("--share accepts each record that it prints; remove this setting".into()),
                "false" => Ok(true),
                _ => Err("expected true or false".to_owned()),
            };
            self.keeps_offsets = self.connection.take_property("enable.auto.commit", is_off)?.unwrap_or(false);
        }
        Ok(())
    }

    fn note_count(&self, printed_count: u64) {
        if self.console.is_some() {
            console::note_total(printed_count);
        } else if self.verbose {
            note(&format!("{} record(s)", grouped(printed_count)));
        }
    }

    fn group_protocol(&self) -> Result<GroupProtocol, Failure> {
        match (self.protocol.unwrap_or(Protocol::Classic), self.assignors.as_slice()) {
            (Protocol::Classic, _) => Ok(GroupProtocol::Classic),
            (Protocol::Consumer, [] | [_]) => {
                Ok(GroupProtocol::Consumer { assignor: self.assignors.first().cloned(), rack: None })
            }
            (Protocol::Consumer, _) => Err(Failure::usage("--protocol consumer takes one --assignor")),
        }
    }

    fn classic_assignors(&self) -> Result<Vec<Assignor>, Failure> {
        if self.assignors.is_empty() || self.protocol == Some(Protocol::Consumer) {
            return Ok(ConsumerConfig::default().assignors);
        }
        let unknown = |name| Failure::usage(format!("--assignor {name} needs --protocol consumer"));
        self.assignors.iter().map(|name| Assignor::from_name(name).ok_or_else(|| unknown(name))).collect()
    }

    fn printer(&self) -> Result<Printer, Failure> {
        let format = match (&self.format, &self.key_delimiter) {
            (Some(format), _) => format.clone(),
            (None, _) if self.count_only => String::new(),
            (None, _) if self.json => "json".to_owned(),
            (None, Some(delimiter)) => format!("%k{}%s\\n", delimiter.replace('%', "%%")),
            (None, None) => "%s\\n".to_owned(),
        };
        Printer::new(&format).map_err(Failure::usage)
    }

    fn config(&self) -> Result<ConsumerConfig, Failure> {
        let offset_reset = match (self.offset, &self.group) {
            (None | Some(StartPoint::Beginning | StartPoint::Stored), _) | (Some(_), None) => OffsetReset::Earliest,
            (Some(StartPoint::End), Some(_)) => OffsetReset::Latest,
            (Some(_), Some(_)) => {
                return Err(Failure::usage(
                    "with -G the group's offsets apply, and -o can only be beginning or end; see `thalweg group seek --help`",
                ));
            }
        };
        Ok(ConsumerConfig {
            group_id: self.group.clone(),
            auto_commit: ConsumerConfig::default().auto_commit.filter(|_| !self.keeps_offsets),
            offset_reset,
            isolation: self.isolation(),
            assignors: self.classic_assignors()?,
            ..ConsumerConfig::default()
        })
    }

    fn isolation(&self) -> Isolation {
        if self.uncommitted { Isolation::ReadUncommitted } else { Isolation::ReadCommitted }
    }

    fn wanted_partitions(&self, topics: &[TopicInfo]) -> Result<BTreeSet<TopicPartition>, Failure> {
        let mut wanted = BTreeSet::new();
        for topic in topics {
            if let Some(partition) = self.partitions.iter().find(|index| topic.partition(**index).is_none()) {
                let (name, last) = (&topic.name, topic.partition_count() - 1);
                return Err(Failure::not_found(format!("topic {name} has partitions 0 to {last}, not {partition}")));
            }
            for partition in &topic.partitions {
                if self.partitions.is_empty() || self.partitions.contains(&partition.index) {
                    wanted.insert(topic_partition(&topic.name, partition.index)?);
                }
            }
        }
        Ok(wanted)
    }
}
