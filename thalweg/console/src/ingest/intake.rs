//! Takes a request through admission, memory and its body to the brokers.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use bytes::Bytes;
use thalweg_broker::Services;
use thalweg_broker::api::ingest::{LeaderWatch, QuotaWatch};
use thalweg_client::{Client, ClientError, TopicInfo};
use thalweg_model::NodeId;
use tokio::time::{sleep, timeout};

use super::admission::{Admission, Choice, FAILOVER_TIME, PROGRESS_TIMEOUT, Place, Verdict};
use super::arrival::Arrival;
use super::body::{DECOMPRESSED_BYTES_MAX, Encoding, RECORDS_MAX, Record};
use super::connections::{Connections, Pool, lock};
use super::memory::{Budget, Holder, Reservation};
use super::report::Report;
use super::store::{Target, Write, memory_bytes};
use super::writes::Writes;
use crate::Console;
use crate::error::{ApiError, Result};
use crate::sessions::Token;
use crate::upstream::{CLIENT_ID, Login};

/// What the requests of a node share. It is apart from the console's other calls, so that its pages load while senders wait.
pub(crate) struct Intake {
    /// `None` on a node without a broker.
    pub services: Option<Arc<Services>>,
    admission: Arc<Mutex<Admission>>,
    /// Locked from a verdict until its request is counted.
    quotas: Mutex<QuotaWatch>,
    leaders: Mutex<LeaderWatch>,
    /// A request holds its part of `bodies` while it waits for one of `records`. With one budget, all could wait for each other.
    bodies: Arc<Budget>,
    records: Arc<Budget>,
    pool: Pool,
    writes: Writes,
}

pub(crate) struct Post {
    pub token: Token,
    pub login: Option<Login>,
    pub target: Target,
    pub encoding: Encoding,
}

/// Why a request has no report.
pub(crate) struct Refused {
    pub error: ApiError,
    /// What is left of the pause of a quota.
    pub pause: Option<Duration>,
}

/// A request's view of its topic.
struct Route {
    connections: Arc<Connections>,
    topic: TopicInfo,
    asked_at: Instant,
}

/// What a request has paid of its user's quota before its body came. `unused_bytes` are refunded when it is dropped.
struct Advance<'a> {
    intake: &'a Intake,
    user: &'a str,
    place: Place,
    unused_bytes: usize,
    /// When the pause ended with this request. `None` without a quota.
    paid_at: Option<Instant>,
}

impl Intake {
    pub(crate) fn new(services: Option<Arc<Services>>, writes: Writes) -> Intake {
        Intake {
            services,
            admission: Arc::default(),
            quotas: Mutex::default(),
            leaders: Mutex::default(),
            bodies: Arc::default(),
            records: Arc::default(),
            pool: Pool::new(),
            writes,
        }
    }

    /// Notes the partitions without a leader, so that the first request for one knows how long that has lasted.
    pub(crate) fn tick(&self, now: Instant) {
        if let Some(services) = &self.services {
            for tp in lock(&self.leaders).leaderless(services) {
                lock(&self.admission).note_leaderless(now, tp.topic.as_str(), tp.partition.0);
            }
        }
        lock(&self.admission).expire(now);
        self.pool.expire(now);
    }

    pub(crate) async fn take(
        &self,
        console: &Console,
        post: &Post,
        arrival: &mut Arrival,
    ) -> std::result::Result<Report, Refused> {
        let Post { token, login, target, encoding } = post;
        drop(self.writes.enter()?);
        let declared_bytes = arrival.declared_bytes()?.unwrap_or(0);
        let mut route = in_time(async {
            let connections = self.pool.of(token, login.as_ref(), &console.upstream).await?;
            let topic = fetch_topic(&connections.client, &target.source.topic).await?;
            Ok(Route { connections, topic, asked_at: Instant::now() })
        })
        .await?;
        // Before the body, so that a request that must wait or is refused holds no memory.
        let user = &target.source.user;
        let charge = |place| {
            let paid_at = self.charge(user, place, declared_bytes);
            Advance { intake: self, user, place, unused_bytes: declared_bytes, paid_at }
        };
        let mut advance = self.admit(target, &mut route, None, charge).await?;
        let admitted = advance.place;

        let (body, body_memory) = arrival.read(&self.bodies, &target.source).await?;
        let (records, memory) = self.parse(target, admitted.leader, *encoding, body).await?;
        drop(body_memory);

        let key_bytes = target.key.as_ref().map_or(0, Bytes::len);
        let bytes: usize = records.iter().flatten().map(|value| key_bytes + value.len()).sum();
        let begin = |place| {
            self.charge(user, place, bytes.saturating_sub(declared_bytes));
            Write::begin(&self.admission, target.clone(), place)
        };
        let write = self.admit(target, &mut route, Some(admitted.partition), begin).await?;
        let _entry = self.writes.enter()?;
        advance.unused_bytes = declared_bytes.saturating_sub(bytes);
        drop(advance);
        let batch_bytes_max = self.services.as_ref().map(|services| services.batch_bytes_max(&target.source.topic));

        // In a task, so that a sender that leaves does not stop the write in the middle.
        let now = console.settings.clock.bounds().latest;
        let storing = console.stop.clone().run_until_cancelled_owned(async move {
            let _memory = memory;
            write.store(&route.connections, records, batch_bytes_max, now).await
        });
        let stored = tokio::spawn(storing).await.map_err(crashed)?;
        Ok(stored.ok_or_else(|| ApiError::unavailable("this node is shutting down"))??)
    }

    /// Waits out a failover. `on_admitted` runs before another request is decided.
    async fn admit<T>(
        &self,
        target: &Target,
        route: &mut Route,
        admitted_to: Option<i32>,
        on_admitted: impl FnOnce(Place) -> T,
    ) -> std::result::Result<T, Refused> {
        let (Target { source, key }, started) = (target, Instant::now());
        let choice = Choice { key: key.as_deref(), random: rand::random::<u32>() as usize, admitted_to };
        let unavailable = |what: String| {
            let message = format!("{what}, so no record was stored; try again, and see `thalweg cluster health`");
            Refused::from(ApiError::unavailable(message))
        };
        loop {
            if route.asked_at.elapsed() >= METADATA_AGE_MAX {
                route.topic = in_time(fetch_topic(&route.connections.client, &source.topic)).await?;
                route.asked_at = Instant::now();
            }
            {
                let mut quotas = lock(&self.quotas);
                if self.services.as_ref().is_some_and(|services| quotas.has_changed(services)) {
                    lock(&self.admission).end_pauses();
                }
                let verdict = lock(&self.admission).decide(Instant::now(), source, &route.topic, choice);
                let (topic, stall_s, failover_s) = (&source.topic, PROGRESS_TIMEOUT.as_secs(), FAILOVER_TIME.as_secs());
                match verdict {
                    Verdict::Write(place) | Verdict::Probe(place) => return Ok(on_admitted(place)),
                    Verdict::Throttled(pause) => return Err(throttled(pause)),
                    Verdict::Wait if started.elapsed() < PROGRESS_TIMEOUT => {}
                    Verdict::Wait => return Err(unavailable(format!("no partition was ready within {stall_s} s"))),
                    Verdict::Stalled { partition } => {
                        return Err(unavailable(format!("{topic}-{partition} has taken no records for {stall_s} s")));
                    }
                    Verdict::Leaderless { partition } => {
                        return Err(unavailable(format!("{topic}-{partition} has had no leader for {failover_s} s")));
                    }
                }
            }
            sleep(METADATA_AGE_MAX).await;
        }
    }

    /// A broker reports its pause only in a response, and many requests could be admitted before that.
    fn charge(&self, user: &str, place: Place, bytes: usize) -> Option<Instant> {
        let (cost, window) = self.services.as_ref()?.produce_cost(user, CLIENT_ID, bytes)?;
        Some(lock(&self.admission).charge(Instant::now(), user, place.leader, cost, window))
    }

    async fn parse(
        &self,
        target: &Target,
        leader: NodeId,
        encoding: Encoding,
        body: Bytes,
    ) -> Result<(Vec<Record>, Reservation)> {
        // The requests for a broker that has failed must leave room for those for the others.
        let holder = Holder { source: target.source.clone(), class: leader.0 };
        let key_bytes = target.key.as_ref().map_or(0, Bytes::len);
        let mut text_bytes = encoding.expected_text_bytes(&body);
        loop {
            let most = memory_bytes(text_bytes, RECORDS_MAX.min(text_bytes / 2) + 1, key_bytes);
            let (memory, input) = (self.records.reserve(holder.clone(), most).await?, body.clone());
            let parse = move || (encoding.records(input, text_bytes), memory);
            let (records, mut memory) = match text_bytes.max(body.len()) {
                ..=PARSED_IN_PLACE_BYTES_MAX => parse(),
                _ => tokio::task::spawn_blocking(parse).await.map_err(crashed)?,
            };
            if let Some(records) = records? {
                memory.shrink_to(memory_bytes(text_bytes, records.len(), key_bytes));
                return Ok((records, memory));
            }
            text_bytes = DECOMPRESSED_BYTES_MAX;
        }
    }
}

impl Drop for Advance<'_> {
    /// Otherwise one host whose bodies are cut off or invalid would use up the quota of all hosts of its user.
    fn drop(&mut self) {
        let Some((paid_at, services)) = self.paid_at.zip(self.intake.services.as_ref()) else { return };
        if let Some((cost, _)) = services.produce_cost(self.user, CLIENT_ID, self.unused_bytes) {
            lock(&self.intake.admission).refund(Instant::now(), self.user, self.place.leader, cost, paid_at);
        }
    }
}

impl From<ApiError> for Refused {
    fn from(error: ApiError) -> Refused {
        Refused { error, pause: None }
    }
}

/// All requests of a session ask one broker, which may just have failed. The client then sends a second attempt to another.
async fn fetch_topic(client: &Client, name: &str) -> Result<TopicInfo> {
    match timeout(METADATA_FIRST_TIMEOUT, client.fetch_topic(name, false)).await {
        Ok(result) if !result.as_ref().is_err_and(ClientError::is_retriable) => Ok(result?),
        Ok(_) | Err(_) => Ok(client.fetch_topic(name, false).await?),
    }
}

async fn in_time<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    let late = |_| ApiError::unavailable("the brokers do not respond, so no record was stored; try again");
    timeout(PROGRESS_TIMEOUT, Box::pin(call)).await.map_err(late)?
}

fn throttled(pause: Duration) -> Refused {
    let message = "the user is over its quota, so no record was stored; try again, or see `thalweg quota list`";
    Refused { error: ApiError::new(StatusCode::TOO_MANY_REQUESTS, message), pause: Some(pause) }
}

fn crashed(error: tokio::task::JoinError) -> ApiError {
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
}

const METADATA_AGE_MAX: Duration = Duration::from_millis(200);
const METADATA_FIRST_TIMEOUT: Duration = Duration::from_secs(2);
/// More would block the broker's network threads.
const PARSED_IN_PLACE_BYTES_MAX: usize = 32 << 10;
