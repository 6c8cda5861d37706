//! Who reads and writes: merges the brokers' records of clients, and says what the result may lack.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use thalweg_client::{Client, ClientError};
use thalweg_common::format::bytes;
use thalweg_common::text::shell_word;
use thalweg_common::time;
use thalweg_inspect::clients::{ClientIdentity, ClientsReport, INGEST_CLIENT_ID, LastSeen, USER_BYTES_MAX};
pub use thalweg_inspect::clients::{ClientQuery, REMEMBERED_MS, Role};
use thalweg_model::limits::prefix;
use thalweg_model::{NodeId, TopicName};

use crate::Notes;
use crate::failure::Failure;
use crate::figures::{BROKER_TIMEOUT, from_each_within};
use crate::topic::losses::some_of;

pub struct Clients {
    /// The most bytes first.
    pub views: Vec<ClientView>,
    /// Names each broker whose clients are missing.
    pub gaps: Notes,
    /// The last span for which the other brokers lack no client. `None` if no broker has reported.
    complete_ms: Option<i64>,
    is_restricted: bool,
    /// A broker that records clients may have lost a live one, or has not reported.
    may_lack_live: bool,
}

/// A client's use of one topic, or without a topic its latest other request.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct ClientView {
    #[serde(flatten)]
    pub identity: ClientIdentity,
    pub topic: Option<String>,
    pub role: Option<Role>,
    pub bytes_per_second: u64,
    /// Of the last day.
    pub bytes: u64,
    pub last_seen_ms: i64,
    pub idle_ms: i64,
}

/// `user` may begin with `User:`.
///
/// # Errors
/// No topic can have that name.
pub fn query(topic: Option<String>, user: Option<String>, age_ms_max: Option<i64>) -> Result<ClientQuery, Failure> {
    if let Some(Err(error)) = topic.as_deref().map(TopicName::check) {
        return Err(Failure::usage(format!("--topic: {error}")));
    }
    let user = user.map(|user| prefix(user.strip_prefix("User:").unwrap_or(&user), USER_BYTES_MAX).to_owned());
    Ok(ClientQuery { topic, user, age_ms_max, ..ClientQuery::default() })
}

impl Clients {
    /// As [`Clients::fetch`].
    ///
    /// # Errors
    /// Also for a topic without clients that does not exist, so that a mistyped name does not look unused.
    pub async fn list(client: &Client, query: &ClientQuery) -> Result<Clients, Failure> {
        let found = Clients::fetch(client, query).await?;
        if let Some(topic) = query.topic.as_deref().filter(|_| found.views.is_empty())
            && let Err(error @ ClientError::UnknownTopic { .. }) = client.admin().topic(topic).await
        {
            return Err(error.into());
        }
        Ok(found)
    }

    /// # Errors
    /// No broker responds, or the user may not see the clients of the topic.
    pub async fn fetch(client: &Client, query: &ClientQuery) -> Result<Clients, ClientError> {
        let (admin, cluster, mut gaps) = (client.admin(), client.fetch_brokers().await?, Notes::new());
        // A whole day of all topics can be large. Previews and `top` ask for less, and must not wait for a hung broker.
        let is_whole = query.topic.is_none() && query.age_ms_max != Some(LIVE_MS);
        let wait = if is_whole { client.config().request_timeout } else { BROKER_TIMEOUT };
        let ask = |node| thalweg_calls::seen_clients(&admin, node, query);
        let answers = from_each_within(wait, &cluster, &mut gaps, ask).await?;
        let has_unanswered = !gaps.is_empty();
        let older = answers.iter().filter(|(_, report)| report.is_none());
        gaps.extend(older.map(|(id, _)| format!("broker {id} does not record its clients")));

        let reports = Vec::from_iter(answers.into_values().flatten());
        let registered = BTreeSet::from_iter(reports.iter().flat_map(|report| &report.broker_ids));
        let down = registered.into_iter().filter(|id| !cluster.brokers.contains_key(&NodeId(**id)));
        gaps.extend(down.map(|id| format!("broker {id} is down, so its clients are missing")));

        let (mut views, is_restricted) = (merge(&reports), reports.iter().any(|report| report.is_restricted));
        views.retain(|view| view.topic.is_some() || (query.topic.is_none() && !is_restricted));
        let complete_ms = reports.iter().map(|report| report.complete_ms).min();
        let may_lack_live = has_unanswered
            || (!reports.is_empty() && !gaps.is_empty())
            || reports.iter().any(|report| report.has_lost && report.complete_ms < LIVE_MS);
        Ok(Clients { views, gaps, complete_ms, is_restricted, may_lack_live })
    }

    /// Says that the user's rights may hide clients that `query` selects, if that is so.
    pub fn restriction(&self, query: &ClientQuery) -> Option<String> {
        let text = "only the clients of topics that you may alter are listed; all need Describe on the cluster";
        (self.is_restricted && query.topic.is_none()).then(|| text.to_owned())
    }

    /// Says that clients of the last `wanted_ms` may be missing, if that is so.
    pub fn shortfall(&self, wanted_ms: i64) -> Option<String> {
        let span = time::span(self.complete_ms.filter(|ms| *ms < wanted_ms)?);
        Some(format!("the brokers' records are complete only for the last {span}; earlier clients may be missing"))
    }
}

fn merge(reports: &[ClientsReport]) -> Vec<ClientView> {
    let mut merged = BTreeMap::<(&ClientIdentity, Option<(&str, Role)>), ClientView>::new();
    for report in reports {
        for client in &report.clients {
            let uses = client.topics.iter().map(|one| (Some(one), one.seen));
            for (of_topic, LastSeen { time_ms, age_ms }) in uses.chain([(None, client.seen)]) {
                let used = of_topic.map(|one| (one.topic.as_str(), one.role));
                let view = merged.entry((&client.identity, used)).or_insert_with(|| ClientView {
                    identity: client.identity.clone(),
                    topic: used.map(|(topic, _)| topic.to_owned()),
                    role: used.map(|(_, role)| role),
                    idle_ms: i64::MAX,
                    ..ClientView::default()
                });
                if let Some(one) = of_topic {
                    view.bytes_per_second = view.bytes_per_second.saturating_add(one.bytes_per_second);
                    view.bytes = one.periods.iter().fold(view.bytes, |sum, (_, bytes)| sum.saturating_add(*bytes));
                }
                // The age leaves out the broker's downtime.
                let idle_ms = age_ms.max(report.now_ms.saturating_sub(time_ms));
                if idle_ms < view.idle_ms {
                    (view.idle_ms, view.last_seen_ms) = (idle_ms, time_ms);
                }
            }
        }
    }

    // The console passes posted records on, so it would count their bytes again.
    let posts = merged.keys().filter(|(client, _)| client.client_id == INGEST_CLIENT_ID);
    let posts = BTreeSet::from_iter(posts.filter_map(|&(client, used)| Some((&client.user, used?))));
    merged.retain(|&(client, used), _| {
        client.client_id != CONSOLE_CLIENT_ID || used.is_none_or(|used| !posts.contains(&(&client.user, used)))
    });

    let mut views = Vec::from_iter(merged.into_values());
    let needs_no_own_row = |of_client: &[ClientView]| {
        of_client[1..].iter().any(|used| used.idle_ms.saturating_sub(of_client[0].idle_ms) < OWN_ROW_AFTER_MS)
    };
    let shown = views.chunk_by(|a, b| a.identity == b.identity);
    views = shown.flat_map(|of_client| &of_client[usize::from(needs_no_own_row(of_client))..]).cloned().collect();
    views.sort_by_key(|view| Reverse((view.bytes, view.topic.is_some())));
    views
}

impl ClientView {
    pub const HEADINGS: [&str; 9] =
        ["USER", "CLIENT-ID", "ADDRESS", "LIBRARY", "TOPIC", "ROLE", "RATE", "LAST-DAY", "LAST-SEEN"];

    pub fn cells(&self) -> [String; 9] {
        let ClientIdentity { user, client_id, address, library } = &self.identity;
        let role = self.role.map(|role| if role == Role::Reader { "reader" } else { "writer" });
        let rate = role.map(|_| format!("{}/s", bytes(self.bytes_per_second))).unwrap_or_default();
        let total = role.map(|_| bytes(self.bytes)).unwrap_or_default();
        let seen = if self.idle_ms < 1_000 { "now".to_owned() } else { format!("{} ago", time::span(self.idle_ms)) };
        let topic = self.topic.as_deref().unwrap_or_default();
        [user.as_str(), client_id, address, library, topic, role.unwrap_or_default(), &rate, &total, &seen]
            .map(|text| if text.is_empty() { "-" } else { text }.to_owned())
    }
}

/// For the preview of a loss: by topic, sentences that name its live readers and writers, as far as the user may see them.
/// A topic that is known to have none is left out, and so are all if the cluster does not record clients.
pub async fn live_on(client: &Client, topics: &[&str]) -> BTreeMap<String, String> {
    if topics.is_empty() {
        return BTreeMap::new();
    }
    let among = topics.iter().filter(|_| topics.len() <= NAMED_TOPICS_MAX).map(|topic| (*topic).to_owned()).collect();
    let query = ClientQuery { among, age_ms_max: Some(LIVE_MS), ..ClientQuery::default() };
    let found = Clients::fetch(client, &query).await;
    let (views, may_lack_live) = found.map_or((Vec::new(), true), |found| (found.views, found.may_lack_live));

    let mut names = BTreeMap::<(&str, Role), Vec<String>>::new();
    for view in views.iter().filter(|view| view.idle_ms <= LIVE_MS) {
        let Some(used @ (_, role)) = view.topic.as_deref().zip(view.role) else { continue };
        let ClientIdentity { user, client_id, address, .. } = &view.identity;
        let name = match client_id.as_str() {
            // The user who asks has usually just looked at the records.
            CONSOLE_CLIENT_ID if role == Role::Reader => continue,
            INGEST_CLIENT_ID => "an HTTP sender".to_owned(),
            // After a colon, a message would take this id for the beginning of a command.
            "thalweg" => "the command line".to_owned(),
            "" => "a client".to_owned(),
            id => shell_word(id),
        };
        let login = if user == "ANONYMOUS" { String::new() } else { format!(" as {}", shell_word(user)) };
        names.entry(used).or_default().push(format!("{name} at {address}{login}"));
    }

    let of_topic = topics.iter().filter_map(|topic| {
        let sentences =
            [(Role::Reader, "readers"), (Role::Writer, "writers")].into_iter().filter_map(|(role, noun)| {
                Some(format!("Live {noun} of {topic}: {}.", some_of(names.get(&(*topic, role))?)))
            });
        let gap = may_lack_live.then(|| format!("The clients of {topic} are not fully known."));
        let sentences = Vec::from_iter(sentences.chain(gap));
        (!sentences.is_empty()).then(|| ((*topic).to_owned(), sentences.join(" ")))
    });
    of_topic.collect()
}

pub const CONSOLE_CLIENT_ID: &str = "thalweg-console";
/// A client is live for this long after it has read or written.
pub const LIVE_MS: i64 = 5 * 60_000;
/// More may not fit into a request, so the brokers then report on all topics.
const NAMED_TOPICS_MAX: usize = 100;
/// A client gets a row without a topic if it has none, or has sent other requests for this long since it used one.
const OWN_ROW_AFTER_MS: i64 = 60_000;

#[cfg(test)]
mod tests {
    use thalweg_inspect::clients::{SeenClient, TopicUse};

    use super::*;

    /// A writer of topic `t` at 100 B/s.
    fn writer(client_id: &str, request_age_ms: i64, write_age_ms: i64) -> SeenClient {
        let seen = |age_ms: i64| LastSeen { time_ms: -age_ms, age_ms };
        SeenClient {
            identity: ClientIdentity { client_id: client_id.to_owned(), ..Default::default() },
            seen: seen(request_age_ms),
            topics: vec![TopicUse {
                topic: "t".to_owned(),
                role: Role::Writer,
                bytes_per_second: 100,
                periods: vec![(0, 1), (0, 2)],
                seen: seen(write_age_ms),
            }],
        }
    }

    fn rows(brokers: Vec<Vec<SeenClient>>) -> Vec<String> {
        let reports =
            Vec::from_iter(brokers.into_iter().map(|clients| ClientsReport { clients, ..Default::default() }));
        merge(&reports).iter().map(|view| view.cells().join(" ").replace("- ", "")).collect()
    }

    #[test]
    fn brokers_add_up_and_a_login_that_outlasts_its_writes_has_its_own_row() {
        let brokers = vec![vec![writer("a", 0, 7_200_000), writer("b", 0, 0)], vec![writer("b", 9_000, 9_000)]];
        let old = format!("a t writer 100 B/s 3 B {} ago", time::span(7_200_000));
        assert_eq!(rows(brokers), ["b t writer 200 B/s 6 B now", &old, "a now"]);
    }

    #[test]
    fn posted_records_count_for_their_sender_and_for_the_console_only_if_that_is_unknown() {
        let (console, sender) = (writer(CONSOLE_CLIENT_ID, 0, 0), writer(INGEST_CLIENT_ID, 0, 0));
        assert_eq!(rows(vec![vec![console.clone()]]), ["thalweg-console t writer 100 B/s 3 B now"]);
        assert_eq!(
            rows(vec![vec![console], vec![sender]]),
            ["(ingest) t writer 100 B/s 3 B now", "thalweg-console now"]
        );
    }
}
