//! Decodes the keys and values of one call. It never fails: bytes that it cannot decode get a reason.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use thalweg_common::search::Decoding;
use thalweg_schema::Schema;
use thalweg_schema::naming::{Name, Named};
use thalweg_schema_registry::client::{self, Resolver};

use crate::call::Call;

pub(super) struct Decoder {
    resolver: Result<Arc<Resolver>, String>,
    topic: String,
    usable: HashSet<Name>,
    unusable: HashMap<Name, String>,
    /// The reason why this call asks for no further id.
    stopped: Option<String>,
    /// A record stayed raw because of `stopped`.
    has_skipped: bool,
    time_left: Duration,
    /// Of all JSON so far, which can be much larger than the records.
    pub json_bytes: u64,
}

pub(super) struct Decoded {
    /// `None` for an unknown GUID.
    pub id: Option<i32>,
    /// The error is the reason why the bytes stay raw.
    pub json: Result<String, String>,
}

impl Decoder {
    pub(super) fn of_call(call: &mut Call, topic: &str) -> Decoder {
        Decoder::new(call.schemas.resolver(&mut call.link).map_err(|error| error.message), topic, TIME_MAX)
    }

    fn new(resolver: Result<Arc<Resolver>, String>, topic: &str, time_left: Duration) -> Decoder {
        let (usable, unusable) = Default::default();
        Decoder {
            resolver,
            topic: topic.to_owned(),
            usable,
            unusable,
            stopped: None,
            has_skipped: false,
            time_left,
            json_bytes: 0,
        }
    }

    pub(super) async fn decode(&mut self, named: Option<Named<'_>>) -> Option<Decoded> {
        let named = named?;
        let started = Instant::now();
        let found = self.schema(named.name).await;
        let id = found.as_ref().map_or(named.name.id(), |(id, _)| Some(*id));
        let json = found.and_then(|(id, schema)| {
            let payload = named.payload();
            if payload.len() > PAYLOAD_BYTES_MAX {
                return Err(format!("the console decodes at most {} MiB", PAYLOAD_BYTES_MAX >> 20));
            }
            schema.to_json(&payload).map_err(|error| format!("the bytes do not fit schema {id}: {error}"))
        });
        self.time_left = self.time_left.saturating_sub(started.elapsed());
        self.json_bytes += json.as_ref().map_or(0, |json| json.len() as u64);
        Some(Decoded { id, json })
    }

    /// Whether the equivalent command needs the registry.
    pub(super) fn has_decoded(&self) -> bool {
        self.json_bytes > 0
    }

    /// A search leaves out the records that do not match, and their reasons with them.
    pub(super) fn note(&self) -> Option<String> {
        let reason = self.stopped.as_ref().filter(|_| self.has_skipped)?;
        Some(format!("some records were not decoded, so a search by key or text sees their raw bytes: {reason}"))
    }

    async fn schema(&mut self, name: Name) -> Result<(i32, Arc<Schema>), String> {
        if let Some(reason) = self.unusable.get(&name) {
            return Err(reason.clone());
        }
        let reason = match (&self.resolver, &self.stopped) {
            (Err(reason), _) => reason.clone(),
            (_, Some(reason)) if !self.usable.contains(&name) => reason.clone(),
            _ if self.time_left.is_zero() => format!("decoding took more than {} s", TIME_MAX.as_secs()),
            (Ok(resolver), _) => {
                match tokio::time::timeout(self.time_left, resolver.by_name(&self.topic, name)).await {
                    Ok(Ok(schema)) => {
                        self.usable.insert(name);
                        return Ok(schema);
                    }
                    Ok(Err(error)) if error.concerns_one_schema() => {
                        self.unusable.insert(name, error.to_string());
                        if self.unusable.len() >= UNUSABLE_IDS_MAX {
                            let reason =
                                format!("the console stopped asking after {UNUSABLE_IDS_MAX} unknown schema ids");
                            self.stopped.get_or_insert(reason);
                        }
                        return Err(error.to_string());
                    }
                    Ok(Err(error)) => format!("the schema registry cannot be used: {error}"),
                    Err(_) => "the schema registry did not respond in time".to_owned(),
                }
            }
        };
        self.usable.remove(&name);
        self.has_skipped = true;
        self.stopped.get_or_insert_with(|| reason.clone());
        Err(reason)
    }
}

impl Decoded {
    pub(super) fn printed(decoded: Option<Decoded>) -> client::Decoded {
        let Some(Decoded { id, json }) = decoded else { return client::Decoded::Unframed };
        let id = id.unwrap_or(-1);
        json.map_or_else(|reason| client::Decoded::Raw { id, reason }, |json| client::Decoded::Json { id, json })
    }

    pub(super) fn decoding(decoded: Option<&Decoded>) -> Decoding<'_> {
        decoded.map_or(Decoding::None, |decoded| decoded.json.as_deref().map_or(Decoding::Failed, Decoding::Json))
    }
}

/// The formats allow about 64 times as much JSON.
const PAYLOAD_BYTES_MAX: usize = 2 << 20;
/// Other binary data that starts with a zero byte can have another "id" in each record.
const UNUSABLE_IDS_MAX: usize = 100;
/// For all requests and decoding of a call. A scan then has time left to return its records.
const TIME_MAX: Duration = Duration::from_secs(6);

#[cfg(test)]
mod tests {
    use thalweg_schema::Frame;
    use thalweg_schema::naming::Side;
    use thalweg_schema_registry::client::{Client, Options};

    use super::*;

    /// Goal: no timeout for each record. Method: a port that never responds; count the connections to it.
    #[tokio::test]
    async fn a_silent_registry_is_waited_for_once() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let client = Client::new(&format!("http://{}", silent.local_addr().unwrap()), Options::default()).unwrap();
        let mut decoder = Decoder::new(Ok(Arc::new(Resolver::new(client))), "t", Duration::from_millis(20));
        for id in 1..20 {
            let bytes = Frame::new(id, b"x").to_bytes();
            let decoded = decoder.decode(Named::parse(Side::Value, None, &bytes)).await.unwrap();
            assert_eq!(decoded.json.unwrap_err(), "the schema registry did not respond in time");
        }
        assert!(decoder.note().is_some());
        silent.set_nonblocking(true).unwrap();
        assert!(silent.incoming().map_while(Result::ok).count() <= 1);
    }
}
