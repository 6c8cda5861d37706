//! The columns of a directory's next files, from the footers of those that it has.
//!
//! Each file has all columns of the files before it, so the last one of each partition tells enough.

use futures_util::future::try_join_all;
use parquet::file::metadata::ParquetMetaDataReader;
use parquet::schema::types::TypePtr;
use thalweg_admin::failure::Failure;
use thalweg_model::TopicName;
use thalweg_schema::columns::stored::{Slot, Target, unite};

use super::decoding::{Layouts, Subjects};
use super::destination::{Destination, Finished};
use super::layouts::{Continued, LEGEND_KEY, Legend};
use super::parquet_columns::{file_schema, slot_of};
use crate::shared::output::note;
use crate::shared::record_format::PARQUET_SCHEMA;

/// The columns of one topic's files in this run.
pub(super) struct FileColumns {
    pub layouts: Layouts,
    pub file_schema: TypePtr,
    pub legend: String,
    pub remarks: Vec<String>,
}

/// The key and value columns of a topic's earlier files.
#[derive(Default)]
pub(super) struct Earlier {
    slots: Vec<Slot>,
    pub legend: Legend,
}

impl Earlier {
    pub(super) async fn read(destination: &Destination, topic: &TopicName) -> Result<Earlier, Failure> {
        let (mut all, mut refused_count) = (Earlier::default(), 0usize);
        for files in destination.last_parquet_files(topic)?.chunks(PARALLEL_READS) {
            let reads: Vec<_> = files.iter().map(|file| Earlier::of_file(destination, file)).collect();
            for other in try_join_all(reads).await? {
                let Some(mut other) = other else {
                    refused_count += 1;
                    continue;
                };
                if other.legend.run > all.legend.run {
                    std::mem::swap(&mut all, &mut other);
                }
                unite(&mut all.slots, other.slots);
            }
        }
        if refused_count > 0 {
            note(&format!(
                "{topic}: the bucket refuses to read {refused_count} earlier file(s), so new files may not fit their \
                 columns after a schema change; give the export the right to read objects"
            ));
        }
        Ok(all)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(super) fn continued(mut self, subjects: &Subjects) -> Result<FileColumns, Failure> {
        let Continued { mut slots, layouts, findings } = Continued::new(&self.slots, Some(subjects), Target::Files);
        if let Some(conflict) = findings.conflicts.first() {
            return Err(Failure::failed(format!(
                "in the earlier files, the column {conflict}; export to another --dir with another --group"
            )));
        }
        number(&mut slots);
        self.legend.run = Some(self.legend.run.unwrap_or(0).saturating_add(1));
        Ok(FileColumns {
            layouts: layouts.expect("subjects give layouts"),
            file_schema: file_schema(PARQUET_SCHEMA, &slots, Target::Files)?,
            legend: self.legend.next(&mut slots, Some(subjects)),
            remarks: findings.remarks,
        })
    }

    async fn of_file(destination: &Destination, file: &Finished) -> Result<Option<Earlier>, Failure> {
        let footer = footer(destination, file).await;
        footer.and_then(|footer| footer.as_deref().map(Earlier::parse).transpose()).map_err(|why| {
            Failure::failed(format!(
                "cannot read the columns of {}/{}, which new files must continue: {why}; make the file readable, or \
                 move it away",
                destination.name(),
                file.key
            ))
        })
    }

    fn parse(footer: &[u8]) -> Result<Earlier, String> {
        let metadata = ParquetMetaDataReader::decode_metadata(footer).map_err(|error| error.to_string())?;
        let file = metadata.file_metadata();
        let entry = file.key_value_metadata().into_iter().flatten().find(|entry| entry.key == LEGEND_KEY);
        let legend = Legend::parse(entry.and_then(|entry| entry.value.as_deref()))?;
        let fields = if file.schema().is_group() { file.schema().get_fields() } else { &[] };
        let own = fields.iter().filter(|field| field.name().starts_with("key") || field.name().starts_with("value"));
        let slots: Option<Vec<Slot>> = own.map(|field| slot_of(field)).collect();
        let mut slots = slots.ok_or("it has a column of a type that no export writes")?;
        number(&mut slots);
        legend.explain(&mut slots);
        Ok(Earlier { slots, legend })
    }
}

/// A Parquet file ends with its metadata, the length of that, and `PAR1`.
async fn footer(destination: &Destination, file: &Finished) -> Result<Option<Vec<u8>>, String> {
    let end = file.bytes.checked_sub(8).ok_or(NO_PARQUET)?;
    let Some(tail) = destination.read(&file.key, end..file.bytes).await? else { return Ok(None) };
    let [a, b, c, d, b'P', b'A', b'R', b'1'] = tail[..] else { return Err(NO_PARQUET.to_owned()) };
    let length = u64::from(u32::from_le_bytes([a, b, c, d]));
    let start = end.checked_sub(length).filter(|_| length <= FOOTER_BYTES_MAX).ok_or(NO_PARQUET)?;
    destination.read(&file.key, start..end).await
}

/// A file's legend counts its key and value columns depth first.
fn number(slots: &mut [Slot]) {
    let mut count = 0;
    for slot in slots {
        slot.visit(&mut |slot| {
            count += 1;
            slot.id = count;
        });
    }
}

const NO_PARQUET: &str = "it is not a complete Parquet file";
const PARALLEL_READS: usize = 16;
const FOOTER_BYTES_MAX: u64 = 256 << 20;
