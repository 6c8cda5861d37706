//! The least and greatest values of a file's columns, by which engines skip the file. They come from Parquet's statistics.
//!
//! Source: "Binary single-value serialization" in the Iceberg specification.

use std::cmp::Ordering;

use parquet::basic::{LogicalType, Type as Physical};
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::statistics::{Statistics, ValueStatistics};
use parquet::schema::types::{ColumnDescriptor, ColumnPath, SchemaDescriptor, TypePtr};
use thalweg_iceberg::manifest::{BOUND_BYTES_MAX, ColumnSummary, SUMMARIES_MAX};
use thalweg_iceberg::properties::Properties;

/// A column that the manifests describe.
pub(super) struct Measured {
    pub path: ColumnPath,
    /// Among the file's leaves.
    position: usize,
    /// If not, it has only counts.
    has_bounds: bool,
    /// Spark answers `min` and `max` from the bounds, unless they are of a string column that the table allows to be cut.
    may_be_cut: bool,
}

/// A value of one column. Bytes compare as unsigned, like Iceberg's strings.
#[derive(Clone, Debug, PartialEq, PartialOrd)]
enum Bound {
    Integer(i128),
    Real(f64),
    Bytes(Vec<u8>),
}

/// Follows the table's `write.metadata.metrics.*`. Columns that a property names come first, and then the others in order.
pub(super) fn choose(schema: TypePtr, properties: &Properties) -> Vec<Measured> {
    let usual = properties.get("write.metadata.metrics.default");
    let mut chosen = Vec::new();
    for (position, column) in SchemaDescriptor::new(schema).columns().iter().enumerate() {
        let name = column.path().string();
        let own = properties.get(&format!("write.metadata.metrics.column.{name}"));
        let is_whole_record = name == "value" && column.physical_type() == Physical::BYTE_ARRAY;
        let is_useful = own.is_some() || !(is_whole_record || UNFILTERED.contains(&name.as_str()));
        let has_mode = |wanted: &str| own.or(usual).is_some_and(|mode| mode.eq_ignore_ascii_case(wanted));
        let is_position = own.is_none() && POSITIONS.contains(&name.as_str());
        if column.max_rep_level() == 0 && is_useful && (is_position || !has_mode("none")) {
            let has_bounds = is_position || !has_mode("counts");
            let may_be_cut = column.logical_type_ref() == Some(&LogicalType::String) && !has_mode("full");
            let measured = Measured { path: column.path().clone(), position, has_bounds, may_be_cut };
            chosen.push((own.is_none() && !is_position, measured));
        }
    }
    chosen.sort_by_key(|(is_other, _)| *is_other);
    chosen.into_iter().map(|(_, measured)| measured).take(SUMMARIES_MAX).collect()
}

impl Measured {
    /// `None` if a row group lacks statistics.
    pub(super) fn summary(&self, groups: &[RowGroupMetaData]) -> Option<ColumnSummary> {
        let column = groups.first()?.column(self.position).column_descr();
        let (mut null_count, mut values, mut has_bounds) = (0, Vec::new(), self.has_bounds);
        for group in groups {
            let statistics = group.column(self.position).statistics()?;
            let nulls = i64::try_from(statistics.null_count_opt()?).ok()?;
            null_count += nulls;
            if nulls < group.num_rows() {
                let is_exact = statistics.min_is_exact() && statistics.max_is_exact();
                let found = extremes(statistics).filter(|_| is_exact || self.may_be_cut);
                has_bounds &= found.is_some();
                values.extend(found.into_iter().flatten());
            }
        }

        values.sort_by(Bound::compare);
        let bounds = values.first().zip(values.last()).filter(|_| has_bounds);
        let bounds = bounds.map(|(least, greatest)| [least.encode(column), greatest.encode(column)]);
        // Parquet cannot shorten a greatest value that consists of the highest bytes.
        let bounds = bounds.filter(|both| both.iter().all(|bytes| bytes.len() <= BOUND_BYTES_MAX));
        Some(ColumnSummary { id: column.self_type().get_basic_info().id(), null_count, bounds })
    }
}

fn extremes(statistics: &Statistics) -> Option<[Bound; 2]> {
    fn both<T>(values: &ValueStatistics<T>, bound: impl Fn(&T) -> Option<Bound>) -> Option<[Bound; 2]> {
        Some([bound(values.min_opt()?)?, bound(values.max_opt()?)?])
    }

    // Bounds leave NaN out. An engine would then delete a whole file for a condition that its NaN does not meet.
    let lacks_nan = statistics.nan_count_opt() == Some(0);
    match statistics {
        Statistics::Boolean(values) => both(values, |flag| Some(Bound::Bytes(vec![u8::from(*flag)]))),
        Statistics::Int32(values) => both(values, |number| Some(Bound::Integer((*number).into()))),
        Statistics::Int64(values) => both(values, |number| Some(Bound::Integer((*number).into()))),
        Statistics::Float(values) => both(values, |number| lacks_nan.then_some(Bound::Real((*number).into()))),
        Statistics::Double(values) => both(values, |number| lacks_nan.then_some(Bound::Real(*number))),
        Statistics::ByteArray(values) => both(values, |bytes| Some(Bound::Bytes(bytes.data().to_vec()))),
        Statistics::FixedLenByteArray(values) => {
            both(values, |bytes| Some(Bound::Integer(i128::from_be_bytes(bytes.data().try_into().ok()?))))
        }
        Statistics::Int96(_) => None,
    }
}

impl Bound {
    fn encode(&self, column: &ColumnDescriptor) -> Vec<u8> {
        let is_decimal = matches!(column.logical_type_ref(), Some(LogicalType::Decimal(_)));
        match (self, column.physical_type()) {
            (Bound::Integer(number), _) if is_decimal => {
                let sign_bits = if *number < 0 { number.leading_ones() } else { number.leading_zeros() };
                number.to_be_bytes()[(sign_bits as usize - 1) / 8..].to_vec()
            }
            (Bound::Integer(number), Physical::INT32) => number.to_le_bytes()[..4].to_vec(),
            (Bound::Integer(number), _) => number.to_le_bytes()[..8].to_vec(),
            (Bound::Real(number), Physical::FLOAT) => (*number as f32).to_le_bytes().to_vec(),
            (Bound::Real(number), _) => number.to_le_bytes().to_vec(),
            (Bound::Bytes(bytes), _) => bytes.clone(),
        }
    }

    /// Iceberg puts -0.0 below 0.0.
    fn compare(&self, other: &Bound) -> Ordering {
        match (self, other) {
            (Bound::Real(one), Bound::Real(other)) => one.total_cmp(other),
            _ => self.partial_cmp(other).unwrap_or(Ordering::Equal),
        }
    }
}

/// They tell nothing about the content, so only a property of their own takes their bounds away.
const POSITIONS: [&str; 3] = ["partition", "offset", "timestamp"];
const UNFILTERED: [&str; 5] = ["topic", "key_raw", "key_json", "value_raw", "value_json"];
