//! Fetch versions 0-3, whose clients read message sets. The logs are read as for any consumer, and the codec pool converts the records.
//!
//! These clients go on only after a record that they have received. If a read finds nothing but transaction markers or empty batches,
//! the broker therefore reads on from their end. Otherwise the client would ask for the same offset for ever.

use bytes::Bytes;
use thalweg_inspect::obstacles::RefusalCause;
use thalweg_model::{ErrorCode, Offset};
use thalweg_wire::Api;
use thalweg_wire::batch::{BATCH_HEADER_BYTES, BatchError, BatchHeader};
use thalweg_wire::fetch_response::{self, FetchAnswer, encode_with_records};
use thalweg_wire::header::EncodeFrameError;
use thalweg_wire::message_set::{Format, MessageWriter, WriteLimits};
use thalweg_wire::messages::FetchRequest;
use thalweg_world::send::{FileSlice, Part};
use tokio::time::Instant;

use super::prompts::Prompter;
use super::{Terms, answer, overtaken, pause_for_producers, read_all, session_request, take_impossible};
use crate::api::request::{CloseReason, Reply, RequestContext};
use crate::api::services::Services;
use crate::api::state::codec_pool::CodecHistory;
use crate::machine::api::fetch_session::{SessionRequest, TopicKey, Wanted};
use crate::machine::cluster::failovers::Prompts;
use crate::machine::image::ConfigScope;
use crate::partition::fetch::reader::PartitionRead;
use crate::transport::request_budget::{BudgetShare, ByteBudget};

/// The memory of a converted response. Its connection holds it until the response is sent.
pub(crate) struct Reservation {
    budget: ByteBudget,
    share: BudgetShare,
}

impl Reservation {
    /// Resolves when it has been held for long, and another response waits for memory.
    pub(crate) async fn reclaimed(&self) {
        self.budget.reclaimed(Some(&self.share)).await;
    }
}

/// Sets `memory` unless the response is small.
///
/// # Errors
/// The body is not a Fetch request.
pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    body: &Bytes,
    format: Format,
    prompts: &mut Prompts,
    history: &mut CodecHistory,
    memory: &mut Option<Reservation>,
) -> Result<Reply, CloseReason> {
    let started = Instant::now();
    let mut request: FetchRequest = cx.decode(body)?;
    let impossible = take_impossible(cx.version(), &mut request);
    let Terms { bounds, min_bytes, deadline } = Terms::of(services, cx, &request, started, impossible.is_empty());
    let mut request = session_request(services, cx.version(), request);
    let mut prompter = Prompter::new(prompts);
    let mut client_limits = None;
    // Earlier partitions use the limits first, and clients rotate their partitions only from version 3 on (KIP-74).
    let first = if cx.version() < 3 { rand::random_range(0..request.wanted.len().max(1)) } else { 0 };
    request.wanted.rotate_left(first);

    let (mut plan, mut reads, mut sets) = loop {
        *memory = None;
        let round = SessionRequest { wanted: std::mem::take(&mut request.wanted), forgotten: Vec::new(), ..request };
        let (plan, mut reads) =
            match read_all(services, cx, round, bounds.clone(), min_bytes, deadline, &mut prompter).await {
                Ok(read) => read,
                Err(error) => return super::encode(cx, super::refused(error)),
            };
        request.wanted.clone_from(&plan.wanted);
        let limits = client_limits.get_or_insert_with(|| Vec::from_iter(plan.wanted.iter().map(limit_of)));
        if reads.iter().any(|read| read.error == ErrorCode::OffsetOutOfRange) {
            overtaken::resume(services, cx, false, &plan.wanted, &mut reads).await;
        }
        if widen(&mut request.wanted, &reads, bounds.bytes_max) {
            continue;
        }

        refuse_disabled(services, cx, format, &plan.wanted, &mut reads);
        if let Some(pause) = pause_for_producers(services, cx, &plan, &reads) {
            tokio::time::sleep(pause).await;
        }
        services.warmer.warm(reads.iter().flat_map(|read| &read.slices)).await;
        let job = Conversion { format, wanted: &plan.wanted, limits, reads: &reads, bytes_max: bounds.bytes_max };
        let sets = job.run(services, history, memory).await;
        if !skip_unconvertible(&mut request.wanted, &reads, &sets) {
            break (plan, reads, sets);
        }
    };

    // The response has the request's order, so that it names each topic once.
    let first = first.min(sets.len());
    plan.wanted.rotate_right(first);
    reads.rotate_right(first);
    sets.rotate_right(first);

    overtaken::log_resets(services, cx, &plan.wanted, &reads);
    let reads = reads.into_iter().zip(&sets).map(|(read, set)| PartitionRead { error: set.error, ..read });
    let (mut answer, _) = answer(services, cx, &plan, reads.collect(), &prompter);
    answer.topics.extend(impossible);
    services.metrics.fetched_bytes.inc_by(sets.iter().map(|set| set.messages.len() as u64).sum());
    crate::metrics::observe(&services.metrics.fetch_seconds, started.elapsed());
    encode(cx, answer, sets)
}

fn limit_of(wanted: &Wanted) -> usize {
    usize::try_from(wanted.max_bytes).unwrap_or(0)
}

/// Raises the read limit of each partition whose next batch is larger than it. Returns whether there was one.
///
/// Only the first partition of a response may exceed its limit (KIP-74). The others would wait for their turn at that place.
fn widen(wanted: &mut [Wanted], reads: &[PartitionRead], bytes_max: usize) -> bool {
    let room =
        bytes_max.saturating_sub(reads.iter().map(PartitionRead::bytes).sum::<u64>() as usize).min(i32::MAX as usize);
    let mut is_widened = false;
    for (wanted, read) in wanted.iter_mut().zip(reads) {
        let has_more = !read.error.is_error() && wanted.fetch_offset < read.visible.high_watermark;
        if has_more && read.bytes() == 0 && (1..room).contains(&limit_of(wanted)) {
            wanted.max_bytes = wanted.max_bytes.saturating_mul(8);
            is_widened = true;
        }
    }
    is_widened
}

/// Refuses the topics with `message.downconversion.enable=false`, and notes the client of the others.
fn refuse_disabled(
    services: &Services,
    cx: &RequestContext,
    format: Format,
    wanted: &[Wanted],
    reads: &mut [PartitionRead],
) {
    let image = services.image();
    let mut noted = None;
    for (wanted, read) in wanted.iter().zip(reads).filter(|(_, read)| !read.error.is_error()) {
        let TopicKey::Name(topic) = &wanted.key.topic else { continue };
        let setting = image.overrides(&ConfigScope::Topic(topic.to_string())).get("message.downconversion.enable");
        let is_disabled = setting.is_some_and(|value| value.trim().eq_ignore_ascii_case("false"));
        if is_disabled {
            (read.error, read.slices) = (ErrorCode::UnsupportedVersion, Vec::new());
        }

        if noted.replace(topic) == Some(topic) {
            continue;
        }
        if is_disabled {
            let reason = format!("Fetch version {} needs message.downconversion.enable=true", cx.version());
            services.note_refusal(RefusalCause::Version, topic.as_str(), &cx.client_name(), &reason);
        } else {
            services.note_conversion(cx, topic.as_str(), format);
        }
    }
}

/// Moves each partition that gave no message past the batches that it has read. Returns whether to read again.
fn skip_unconvertible(wanted: &mut [Wanted], reads: &[PartitionRead], sets: &[Converted]) -> bool {
    let has_news = sets.iter().any(|set| !set.messages.is_empty() || set.error.is_error());
    let mut reads_again = false;
    for ((wanted, read), set) in wanted.iter_mut().zip(reads).zip(sets) {
        if set.messages.is_empty() && !set.error.is_error() && set.next_offset > wanted.fetch_offset {
            wanted.fetch_offset = set.next_offset;
            // At the end of the log, the next read waits for records.
            reads_again |= !has_news || set.next_offset < read.visible.high_watermark;
        }
    }
    reads_again
}

fn encode(cx: &RequestContext, answer: FetchAnswer<Bytes>, sets: Vec<Converted>) -> Result<Reply, CloseReason> {
    let records = sets.into_iter().map(|set| vec![set.messages]);
    let parts = encode_with_records(answer, cx.version(), cx.header.correlation_id, records, |set| set.len() as u32)
        .map_err(|source| CloseReason::Unwritable { api: Api::Fetch, source: EncodeFrameError::Body(source) })?;
    let parts = parts.into_iter().map(|part| match part {
        fetch_response::Part::Bytes(bytes) => Part::Bytes(bytes),
        fetch_response::Part::Records(slice) => Part::Bytes(slice.source),
    });
    Ok(Reply::Parts(parts.collect()))
}

/// The partitions of one response.
struct Conversion<'a> {
    format: Format,
    wanted: &'a [Wanted],
    /// The client's limit for each partition.
    limits: &'a [usize],
    reads: &'a [PartitionRead],
    /// The limit of the client and its quota for the response.
    bytes_max: usize,
}

struct Converted {
    error: ErrorCode,
    messages: Bytes,
    next_offset: Offset,
}

impl Conversion<'_> {
    async fn run(
        &self,
        services: &Services,
        history: &mut CodecHistory,
        memory: &mut Option<Reservation>,
    ) -> Vec<Converted> {
        let read_bytes = self.reads.iter().map(PartitionRead::bytes).sum::<u64>() as usize;
        if read_bytes == 0 {
            return self.wanted.iter().zip(self.reads).map(|(wanted, read)| unconverted(wanted, read)).collect();
        }

        // A consumer at the end of a log does not wait behind those that hold large responses.
        if read_bytes <= UNRESERVED_BYTES / 4
            && let Ok(sets) = services.codec_pool.run(history, read_bytes, || self.within(UNRESERVED_BYTES)).await
        {
            return sets;
        }

        let (budget, mut reserved) = (&services.codec_pool.converted_bytes, RESPONSE_BYTES);
        loop {
            let share = budget.take(reserved).await;
            match services.codec_pool.run(history, read_bytes, || self.within(reserved)).await {
                Ok(sets) => {
                    *memory = Some(Reservation { budget: budget.clone(), share });
                    return sets;
                }
                Err(needed) => reserved = needed.max(2 * reserved),
            }
        }
    }

    /// The partitions with records share the response equally, and each gets at least one message.
    ///
    /// # Errors
    /// The number of bytes to reserve instead, because those first messages do not fit.
    fn within(&self, reserved: usize) -> Result<Vec<Converted>, usize> {
        let part = self.bytes_max.min(RESPONSE_BYTES).min(reserved)
            / self.reads.iter().filter(|read| read.bytes() > 0).count().max(1);
        let (mut sets, mut used) = (Vec::with_capacity(self.reads.len()), 0);
        for ((wanted, read), limit) in self.wanted.iter().zip(self.reads).zip(self.limits) {
            if read.bytes() == 0 || (used > 0 && used >= self.bytes_max) {
                sets.push(unconverted(wanted, read));
                continue;
            }

            let room = reserved - used;
            let limits = WriteLimits { bytes_max: part.min(*limit).min(room), first_bytes_max: room };
            let mut writer = MessageWriter::new(self.format, wanted.fetch_offset, limits);
            let error = convert(&read.slices, &mut writer).err();
            let (refused_bytes, next_offset, messages) =
                (writer.refused_bytes(), writer.next_offset(), writer.into_bytes());
            if let Some(size) = refused_bytes.filter(|_| messages.is_empty())
                && (used == 0 || used + size <= GROWN_RESPONSE_BYTES_MAX)
            {
                return Err(used + size);
            }

            // The messages before a damaged batch are delivered, and the next fetch gets the error.
            let error = error.filter(|_| messages.is_empty()).unwrap_or(ErrorCode::None);
            used += messages.len();
            sets.push(Converted { error, messages, next_offset });
        }
        Ok(sets)
    }
}

fn unconverted(wanted: &Wanted, read: &PartitionRead) -> Converted {
    Converted { error: read.error, messages: Bytes::new(), next_offset: wanted.fetch_offset }
}

/// Passes the whole batches of `slices` to the writer, until it is full.
fn convert(slices: &[FileSlice], writer: &mut MessageWriter) -> Result<(), ErrorCode> {
    for slice in slices {
        // `buffer` holds the bytes from `done` on.
        let (mut done, mut buffer) = (0, Bytes::new());
        while done < slice.length {
            let left = (slice.length - done) as usize;
            let size = match BatchHeader::read_partial(&buffer) {
                Ok(header) => header.size_bytes(),
                Err(BatchError::Truncated { .. }) => BATCH_HEADER_BYTES,
                Err(_) => return Err(ErrorCode::CorruptMessage),
            };
            if size > left || writer.refused_bytes().is_some() {
                return Ok(());
            }

            if buffer.len() < size {
                let mut bytes = vec![0; size.max(READ_BYTES).min(left)];
                let count = slice.file.read_at(&mut bytes, slice.position + done).ok();
                count.filter(|count| *count == bytes.len()).ok_or(ErrorCode::KafkaStorageError)?;
                buffer = bytes.into();
            } else {
                writer.push(&buffer.split_to(size)).map_err(|_| ErrorCode::CorruptMessage)?;
                done += size as u64;
            }
        }
    }
    Ok(())
}

/// A response up to this size takes no share of the budget.
const UNRESERVED_BYTES: usize = 64 << 10;
/// The usual limit of a response.
const RESPONSE_BYTES: usize = 4 << 20;
/// The limit of a response with large messages, unless it has only one.
const GROWN_RESPONSE_BYTES_MAX: usize = 32 << 20;
const READ_BYTES: usize = 128 << 10;
