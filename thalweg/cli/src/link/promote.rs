//! `thalweg link promote`. The cluster carries a promotion out; this command only orders and watches it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Args;
use serde::de::IgnoredAny;
use serde_json::json;
use thalweg_admin::Notes;
use thalweg_admin::failure::{Failure, FailureKind};
use thalweg_admin::link::losses::Losses;
use thalweg_admin::link::status::{LinkStatus, TopicStatus};
use thalweg_admin::link::{order, warning_line};
use thalweg_client::Client;
use thalweg_common::text::printable;
use thalweg_inspect::link::{LinkOrder, LinkedState, RepeatedJobs};

use super::patterns::TopicChoice;
use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, note, print_line, print_value, with_notes};
use crate::shared::stop::Stop;

#[derive(Debug, Args)]
pub(crate) struct Promote {
    name: String,
    #[command(flatten)]
    topics: TopicChoice,
    /// Do not wait for the source; show what is lost, and ask first
    #[arg(long)]
    force: bool,
    /// Return at once; the cluster finishes the promotion by itself
    #[arg(long)]
    no_wait: bool,
    /// End a promotion that still waits, and go on copying
    #[arg(long, conflicts_with_all = ["force", "no_wait"])]
    cancel: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

/// The chosen topics of one link.
struct Promotion<'a> {
    client: Client,
    name: &'a str,
    is_chosen: &'a dyn Fn(&str) -> bool,
}

impl Promote {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (is_chosen, name) = (self.topics.matcher()?, self.name.as_str());
        let promotion = Promotion { client: self.connection.open().await?, name, is_chosen: &is_chosen };
        let mut status = with_notes(async |notes| LinkStatus::fetch(&promotion.client, name, notes).await).await?;
        let may_be_empty =
            self.topics.is_all() && !self.cancel && status.link.settings.is_standby && !status.link.is_reversing;
        if may_be_empty && status.topics.is_empty() && !status.is_finished() && !self.force {
            status = promotion.after_next_poll().await?;
        }
        let chosen = promotion.chosen(&status);
        if chosen.is_empty() && !may_be_empty {
            return Err(Failure::not_found(format!("link {name} has no such topic; see `thalweg link status {name}`")));
        }
        if self.cancel {
            let topics = names(chosen.into_iter().filter(|topic| topic.is_promoting()));
            note(&format!("cancelling the promotion of {} topic(s)", topics.len()));
            return order(&promotion.client, &LinkOrder::CancelPromotion { name: name.to_owned(), topics })
                .await
                .map(|IgnoredAny| ());
        }
        let copied: Vec<&TopicStatus> = chosen.into_iter().filter(|topic| topic.is_copied()).collect();
        let repeats = promotion.repeats(&status).filter(|_| !copied.is_empty());
        note_first("so far,", &Vec::from_iter(repeats.map(repeat_line)));
        let ends_copying = !copied.is_empty() || (status.topics.is_empty() && !status.is_finished());
        let mut losses = (self.force && ends_copying).then(|| Losses::of(&status, &copied));
        if let Some(losses) = &losses {
            note(&describe(losses, &format!("Promoting {} topic(s) now loses", copied.len())));
            note(
                "Records that reach the source from now on are not copied either. A transaction that is only partly here stays torn.",
            );
            note("A record whose schema has not arrived cannot be decoded with this cluster's registry.");
            self.confirm.ask()?;
        } else if let Some(failed) = copied.iter().find(|topic| topic.has_failed()) {
            return Err(promotion.failure_of(failed));
        } else if ends_copying {
            promotion.check_all_linked(&status)?;
            note_first("missing so far:", &promotion.missing(&status));
            self.confirm.ask_if_typed(&[format!(
                "This ends the copying of {} topic(s). Records that reach the source afterwards do not arrive here.",
                copied.len()
            )])?;
        }
        let mut stop = Stop::listen()?;
        let ordered = names(copied);
        promotion.order(ordered.clone(), self.force).await?;
        if self.no_wait {
            note(&format!("the promotion has begun; follow it with `thalweg link status {name}`"));
            return Ok(());
        }
        status = tokio::select! {
            status = promotion.watch(&ordered, self.force) => status?,
            () = stop.asked() => return Err(Failure::interrupted(format!(
                "the promotion goes on in the cluster; to end it, run `thalweg link promote {name} --cancel`"
            ))),
        };
        losses.iter_mut().for_each(|losses| losses.settle(&status));
        promotion.report(&status, losses.as_ref(), self.output)
    }
}

impl Promotion<'_> {
    fn chosen<'s>(&self, status: &'s LinkStatus) -> Vec<&'s TopicStatus> {
        status.topics.iter().filter(|topic| (self.is_chosen)(&topic.stored.name)).collect()
    }

    /// Waits for a poll that begins after this call, because the link may not have found the source's topics yet.
    async fn after_next_poll(&self) -> Result<LinkStatus, Failure> {
        let began = Instant::now();
        loop {
            let waited = began.elapsed();
            let status = LinkStatus::fetch(&self.client, self.name, &mut Notes::new()).await?;
            if status.supervisor.poll_age_ms.is_some_and(|age| u128::from(age.unsigned_abs()) < waited.as_millis()) {
                return Ok(status);
            }
            if status.link.is_paused || status.supervisor.source_error.is_some() || waited > SILENCE_MAX {
                return Err(Failure::failed(format!(
                    "the link does not read its source; see `thalweg link status {}`. If the source is gone for good, use --force",
                    self.name
                )));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn order(&self, topics: Vec<String>, force: bool) -> Result<(), Failure> {
        order(&self.client, &LinkOrder::Promote { name: self.name.to_owned(), topics, force })
            .await
            .map(|IgnoredAny| ())
    }

    /// Without `force`, also promotes chosen topics that the link finds meanwhile. `ordered` is sorted.
    async fn watch(&self, ordered: &[String], force: bool) -> Result<LinkStatus, Failure> {
        let (mut begun, mut last_printed, mut heard_at) =
            (BTreeSet::new(), None::<(Instant, Vec<String>)>, Instant::now());
        loop {
            let asked_at = Instant::now();
            let status = match LinkStatus::fetch(&self.client, self.name, &mut Notes::new()).await {
                Ok(status) => status,
                Err(failure) if failure.kind() == FailureKind::NotFound || heard_at.elapsed() > SILENCE_MAX => {
                    return Err(failure);
                }
                // A broker may be restarting.
                Err(_) => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                    continue;
                }
            };
            heard_at = Instant::now();
            let mut waiting = self.chosen(&status);
            let is_unconfirmed =
                |topic: &TopicStatus| force && topic.is_copied() && ordered.binary_search(&topic.stored.name).is_err();
            waiting.retain(|topic| !topic.is_promoted() && !is_unconfirmed(topic));
            if waiting.is_empty() {
                return Ok(status);
            }
            // All topics that are being promoted stop copying together, also those of another command.
            let is_blocked = waiting.iter().any(|topic| topic.stored.state == LinkedState::Promoting);
            let blocking = status.topics.iter().filter(|topic| is_blocked && topic.is_promoting());
            if let Some(failed) = waiting.iter().copied().chain(blocking).find(|topic| topic.has_failed() && !force) {
                return Err(self.failure_of(failed));
            }
            let new = names(waiting.iter().copied().filter(|topic| topic.stored.state == LinkedState::Copying));
            if let Some(cancelled) = new.iter().find(|name| begun.contains(*name)) {
                return Err(self.cancellation(&status, cancelled));
            }
            begun.extend(names(
                self.chosen(&status).into_iter().filter(|topic| topic.stored.state != LinkedState::Copying),
            ));
            if !new.is_empty() && !force {
                self.order(new, false).await?;
            }
            let lines = waits(&status, &waiting);
            if last_printed.as_ref().is_none_or(|(at, last)| *last != lines && at.elapsed() >= PRINT_INTERVAL) {
                lines.iter().for_each(|line| note(line));
                last_printed = Some((Instant::now(), lines));
            }
            tokio::time::sleep(POLL_INTERVAL.max(asked_at.elapsed() * 2)).await;
        }
    }

    fn missing(&self, status: &LinkStatus) -> Vec<String> {
        status.missing(self.is_chosen).into_iter().map(warning_line).collect()
    }

    fn repeats<'s>(&'s self, status: &'s LinkStatus) -> impl Iterator<Item = &'s RepeatedJobs> {
        status.supervisor.repeats.iter().filter(|repeat| (self.is_chosen)(&repeat.topic))
    }

    /// The cluster does not know which of the topics that it could not create are chosen.
    fn check_all_linked(&self, status: &LinkStatus) -> Result<(), Failure> {
        let is_left_out = |name: &str| !name.is_empty() && (self.is_chosen)(name) && status.topic(name).is_none();
        let Some(first) = status.supervisor.missing.iter().find(|one| is_left_out(&one.topic)) else { return Ok(()) };
        Err(Failure::failed(format!(
            "{}. To promote without it, choose the others with --topics",
            warning_line(&first.warning)
        )))
    }

    fn cancellation(&self, status: &LinkStatus, topic: &str) -> Failure {
        let (link, missing) = (self.name, self.missing(status));
        if missing.is_empty() {
            return Failure::failed(format!(
                "the promotion of {topic} was cancelled; see `thalweg link status {link}`"
            ));
        }
        Failure::failed(format!(
            "the promotion was cancelled, and the link goes on copying. These are missing:\n  {}\nRemove the causes and promote \
             again, or accept them with --force",
            missing.join("\n  ")
        ))
    }

    fn failure_of(&self, topic: &TopicStatus) -> Failure {
        let (link, name, cause) = (self.name, &topic.stored.name, printable(&topic.failure().unwrap_or_default()));
        let others = match topic.is_promoting() {
            true => {
                format!("the other topics wait for it until `thalweg link promote {link} --topics {name} --cancel`")
            }
            false => "--topics selects the others".to_owned(),
        };
        Failure::failed(format!(
            "the copy of {name} has failed: {cause}. See `thalweg link status {link}`; {others}, and --force keeps what was copied"
        ))
    }

    /// Says that nothing is missing only if no chosen topic was forced, was left out, has later records at the source, or
    /// refuses records.
    fn report(&self, status: &LinkStatus, losses: Option<&Losses>, output: Output) -> Result<(), Failure> {
        let mut promoted = self.chosen(status);
        promoted.retain(|topic| topic.is_promoted());
        let supervisor = &status.supervisor;
        let warnings =
            supervisor.warnings.iter().filter(|warning| warning.kind == "topic" && (self.is_chosen)(&warning.subject));
        let (of_promoted, left_out): (Vec<_>, Vec<_>) =
            warnings.partition(|warning| promoted.iter().any(|topic| topic.stored.name == warning.subject));
        let late = supervisor.late_writes.iter().filter(|write| (self.is_chosen)(&write.topic) && losses.is_none());
        let late = late.map(|write| {
            format!("{}-{}: the source has records from offset {} on", write.topic, write.partition, write.from_offset)
        });
        let forced = promoted.iter().filter(|topic| topic.stored.is_forced && losses.is_none());
        let forced = forced.map(|topic| format!("{} was promoted by force", topic.stored.name));
        let mut remarks: Vec<String> = of_promoted.into_iter().map(warning_line).chain(late).chain(forced).collect();
        let missing = status.missing(&|name| promoted.iter().any(|topic| topic.stored.name == name));
        remarks.extend(
            missing.into_iter().map(warning_line).filter(|line| losses.is_none_or(|lost| !lost.missing.contains(line))),
        );
        let refusing =
            promoted.iter().filter_map(|topic| Some((&topic.stored.name, topic.stored.full_limit.as_ref()?)));
        let refusing = Vec::from_iter(refusing.map(|(topic, limit)| {
            printable(&format!("{topic} refuses records, because limit {limit} is full; trim it, or raise the limit"))
        }));
        let accepts = if refusing.is_empty() { ", which accept writes now" } else { "" };
        remarks.extend(refusing);
        let are_whole = remarks.is_empty();
        remarks.extend(left_out.into_iter().map(warning_line));
        let unlinked =
            status.supervisor.missing.iter().filter(|one| !one.topic.is_empty() && status.topic(&one.topic).is_none());
        remarks.extend(unlinked.filter(|one| (self.is_chosen)(&one.topic)).map(|one| warning_line(&one.warning)));
        if promoted.is_empty() && remarks.is_empty() {
            remarks.push("the link has no topics; the source had none that it could see and that matched".to_owned());
        }
        remarks.sort();
        remarks.dedup();
        let is_complete = losses.is_none() && remarks.is_empty();
        if output.format.is_data() {
            let topics = promoted
                .iter()
                .map(|topic| json!({"topic": topic.stored.name, "end_offsets": topic.stored.cleared_ends}));
            let topics: Vec<_> = topics.collect();
            let value = json!({
                "link": self.name, "topics": topics, "complete": is_complete, "lost": losses, "remarks": remarks,
                "repeats": Vec::from_iter(self.repeats(status)),
            });
            return print_value(output.format, &value);
        }
        let done = format!("Promoted {} topic(s){accepts}", promoted.len());
        print_line(&match losses {
            Some(losses) => describe(losses, &format!("{done}. The forced promotion lost")),
            None if is_complete => format!("{done}: nothing is missing."),
            None if are_whole => format!("{done}: nothing is missing in these."),
            None => format!("{done}."),
        })?;
        remarks.extend(self.repeats(status).map(repeat_line));
        if !remarks.is_empty() {
            print_line(&format!("But note:\n  {}", remarks.join("\n  ")))?;
        }
        Ok(())
    }
}

fn waits(status: &LinkStatus, waiting: &[&TopicStatus]) -> Vec<String> {
    let name = &status.link.name;
    let reason = |topic: &TopicStatus| {
        let stored = &topic.stored;
        if stored.state == LinkedState::Clearing {
            let count = i64::from(stored.partition_count) - stored.cleared_ends.len() as i64;
            return format!("the leaders of {count} partition(s) have not committed the end of the copy");
        }
        let source_error = status.login_errors.first().or(status.supervisor.source_error.as_ref());
        let wait = status.supervisor.waits.iter().find(|wait| wait.topic == stored.name);
        match (source_error, wait) {
            _ if status.link.is_paused => format!("the link is paused; run `thalweg link resume {name}`"),
            (Some(error), _) => format!("{error}. If the source is gone for good, use --force"),
            (None, Some(wait)) => wait.reason.clone(),
            (None, None) => "the source is being compared".to_owned(),
        }
    };
    let shown = waiting
        .iter()
        .take(SHOWN_MAX)
        .map(|topic| printable(&format!("{} waits: {}", topic.stored.name, reason(topic))));
    shown
        .chain((waiting.len() > SHOWN_MAX).then(|| format!("{} more topics wait", waiting.len() - SHOWN_MAX)))
        .collect()
}

fn note_first(heading: &str, lines: &[String]) {
    lines.iter().take(SHOWN_MAX).for_each(|line| note(&format!("{heading} {line}")));
    if lines.len() > SHOWN_MAX {
        note(&format!("and {} more like these", lines.len() - SHOWN_MAX));
    }
}

fn repeat_line(RepeatedJobs { group, topic, count_max }: &RepeatedJobs) -> String {
    printable(&format!(
        "group {group} gets up to {count_max} finished job(s) of {topic} again, because they follow an unfinished one"
    ))
}

fn describe(losses: &Losses, heading: &str) -> String {
    let lines: Vec<String> = losses.lines().iter().map(|line| printable(line)).collect();
    let doubt =
        format!("Records and commits of the last {} s may be lost without a report.", losses.unreported_ms / 1_000);
    if lines.is_empty() {
        return format!("{heading} nothing that the source has reported. {doubt}");
    }
    format!("{heading}:\n  {}\n{doubt}", lines.join("\n  "))
}

fn names<'a>(topics: impl IntoIterator<Item = &'a TopicStatus>) -> Vec<String> {
    topics.into_iter().map(|topic| topic.stored.name.clone()).collect()
}

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const PRINT_INTERVAL: Duration = Duration::from_secs(2);
const SILENCE_MAX: Duration = Duration::from_secs(60);
const SHOWN_MAX: usize = 10;
