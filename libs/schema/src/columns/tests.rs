use std::sync::Arc;

use super::batch::Rows;
use super::*;
use crate::{Field, Format, Frame, Schema, TimeUnit, Value};

fn record<const N: usize>(fields: [(&str, Type); N]) -> Type {
    Type::Record(fields.into_iter().map(|(name, kind)| Field::new(name, kind)).collect())
}

fn list(kind: Type) -> Type {
    Type::List(Box::new(kind))
}

fn text(text: &str) -> Value<'_> {
    Value::String(text.into())
}

fn ints(numbers: &[i64]) -> Value<'static> {
    Value::Record(numbers.iter().copied().map(Value::Int).collect())
}

fn strings(texts: &[&str]) -> Values {
    let ends = texts.iter().scan(0, |end, text| {
        *end += text.len();
        Some(*end)
    });
    Values::Bytes { data: texts.concat().into_bytes(), ends: ends.collect() }
}

/// The ids are the positions.
fn layout(types: &[Type]) -> Layout {
    let versions: Vec<Version> = (0..).zip(types).map(|(id, kind)| Version::new(id, 0, kind.clone())).collect();
    Layout::new("value", &versions)
}

fn shredded(layout: &Layout, values: &[(i32, Value)]) -> Vec<Chunk> {
    let mut rows = Rows::new(layout);
    for (id, value) in values {
        rows.push_typed(*id, &layout.plans[&(*id, 0)], value).unwrap();
    }
    rows.chunks
}

/// The columns of a struct of integers, with a row for each version. Field `f` of version `v` holds `10 * v + f`.
fn table(versions: &[Vec<Field>]) -> Vec<(String, Vec<Option<i32>>)> {
    let layout = layout(&versions.iter().cloned().map(Type::Record).collect::<Vec<_>>());
    let row = |id: i32, count: usize| ints(&(0..).map(|f| 10 * i64::from(id) + f).take(count).collect::<Vec<_>>());
    let rows: Vec<_> = (0..).zip(versions).map(|(id, fields)| (id, row(id, fields.len()))).collect();
    let Shape::Struct(columns) = &layout.columns[0].shape else { panic!("{layout:?}") };
    let cells = |chunk: Chunk| {
        let Values::Int32(values) = chunk.values else { panic!("{layout:?}") };
        let mut values = values.into_iter();
        chunk.definition_levels.iter().map(|level| if *level == 2 { values.next() } else { None }).collect()
    };
    columns.iter().map(|column| column.name.clone()).zip(shredded(&layout, &rows).into_iter().map(cells)).collect()
}

fn int(name: &str) -> Field {
    Field::new(name, Type::Int32)
}

fn column<const N: usize>(name: &str, cells: [Option<i32>; N]) -> (String, Vec<Option<i32>>) {
    (name.to_owned(), cells.to_vec())
}

#[test]
fn a_default_fills_records_from_before_a_field_but_not_from_after_it() {
    let added = Field { default: Value::Int(7), ..int("b") };
    let found = table(&[vec![int("a")], vec![added, int("a")], vec![int("c")]]);
    let expected = [("a", [Some(0), Some(11), None]), ("b", [Some(7), Some(10), None]), ("c", [None, None, Some(20)])];
    assert_eq!(found, expected.map(|(name, cells)| column(name, cells)));
}

#[test]
fn a_renamed_field_keeps_its_column_under_the_newest_name() {
    let alias = |name: &str, old: &str| Field { aliases: vec![old.to_owned()], ..int(name) };
    let found = table(&[vec![int("a")], vec![alias("b", "a")], vec![alias("c", "b")], vec![int("a"), int("c")]]);
    let reused = column("a", [None, None, None, Some(30)]);
    assert_eq!(found, [column("c", [Some(0), Some(10), Some(20), Some(31)]), reused]);

    let numbered = |name: &str, number: u32| Field { number: Some(number), ..int(name) };
    let found = table(&[vec![numbered("a", 1), numbered("x", 2)], vec![numbered("x", 3), numbered("b", 1)]]);
    let expected = [("b", [Some(0), Some(11)]), ("x", [Some(1), Some(10)])];
    assert_eq!(found, expected.map(|(name, cells)| column(name, cells)));
}

#[test]
fn a_number_identifies_no_field_after_a_shift_or_a_gap() {
    let by_position = |names: &[&str]| -> Vec<Field> {
        (1..).zip(names).map(|(number, name)| Field { number: Some(number), ..int(name) }).collect()
    };
    let found = table(&[by_position(&["phone", "email"]), by_position(&["email"]), by_position(&["fax"])]);
    let email = column("email", [Some(1), Some(10), None]);
    assert_eq!(found, [column("phone", [Some(0), None, None]), email, column("fax", [None, None, Some(20)])]);

    let found = table(&[by_position(&["phone"]), by_position(&[]), by_position(&["fax"])]);
    assert_eq!(found, [column("phone", [Some(0), None, None]), column("fax", [None, None, Some(20)])]);
}

#[test]
fn a_record_without_fields_is_a_struct_that_differs_from_null() {
    let layout = layout(&[record([])]);
    let filler = Column { name: "_empty".to_owned(), shape: Shape::Leaf(Leaf::Bool) };
    assert_eq!(layout.columns[0].shape, Shape::Struct(vec![filler]));
    assert_eq!(shredded(&layout, &[(0, ints(&[])), (0, Value::Null)])[0].definition_levels, [1, 0]);
}

#[test]
fn column_names_differ_by_more_than_case() {
    let found = table(&[["id", "ID", "id_2", "Id", ""].map(int).to_vec()]);
    assert_eq!(found.iter().map(|(name, _)| name).collect::<Vec<_>>(), ["id", "ID_3", "id_2", "Id_4", "_"]);
}

#[test]
fn types_widen_only_where_every_value_stays_exact() {
    let decimal = |precision, scale| Type::Decimal { precision, scale };
    let time = |unit, is_utc| Type::Timestamp { unit, is_utc };
    let at = |count, unit, is_utc| Value::Timestamp { count, unit, is_utc };
    let millis = TimeUnit::Millis;
    let cases = [
        (
            [(Type::Int32, Value::Int(-1)), (Type::Int64, Value::Int(i64::MAX))],
            (Leaf::Int64, Values::Int64(vec![-1, i64::MAX])),
        ),
        (
            [(Type::Int32, Value::Int(16_777_217)), (Type::Float, Value::Float(0.1))],
            (Leaf::Double, Values::Double(vec![16_777_217.0, 0.1_f32.into()])),
        ),
        (
            [(Type::Int64, Value::Int(-1)), (Type::UInt64, Value::UInt(u64::MAX))],
            (Leaf::Decimal { precision: 20, scale: 0 }, Values::Int128(vec![-1, u64::MAX.into()])),
        ),
        (
            [
                (decimal(9, 2), Value::Decimal { unscaled: -999_999_999, scale: 2 }),
                (decimal(5, 4), Value::Decimal { unscaled: 1, scale: 4 }),
            ],
            (Leaf::Decimal { precision: 11, scale: 4 }, Values::Int64(vec![-99_999_999_900, 1])),
        ),
        (
            [(Type::Null, Value::Null), (time(millis, false), at(2, millis, false))],
            (Leaf::Timestamp { is_utc: false }, Values::Int64(vec![2_000])),
        ),
        ([(Type::String, text("a")), (Type::Bytes, Value::Bytes(b"b".into()))], (Leaf::Bytes, strings(&["a", "b"]))),
        (
            [(Type::Int64, Value::Int(i64::MAX)), (Type::Double, Value::Double(f64::NEG_INFINITY))],
            (Leaf::Json, strings(&["9223372036854775807", "\"-Infinity\""])),
        ),
        (
            [
                (decimal(38, 0), Value::Decimal { unscaled: 5, scale: 0 }),
                (decimal(3, 3), Value::Decimal { unscaled: -5, scale: 3 }),
            ],
            (Leaf::Json, strings(&["\"5\"", "\"-0.005\""])),
        ),
        (
            [(time(millis, true), at(-1, millis, true)), (time(millis, false), at(0, millis, false))],
            (Leaf::Json, strings(&["\"1969-12-31T23:59:59.999Z\"", "\"1970-01-01T00:00:00\""])),
        ),
        (
            [
                (
                    record([("d", list(Type::Date))]),
                    Value::Record(vec![Value::List(vec![Value::Date(1), Value::Null])]),
                ),
                (Type::String, text("\"")),
            ],
            (Leaf::Json, strings(&[r#"{"d":["1970-01-02",null]}"#, r#""\"""#])),
        ),
    ];
    for ([(old_type, old), (new_type, new)], (leaf, values)) in cases {
        let layout = layout(&[old_type, new_type]);
        assert_eq!(layout.columns[0].shape, Shape::Leaf(leaf));
        assert_eq!(shredded(&layout, &[(0, old), (1, new)])[0].values, values);
    }
}

#[test]
fn levels_tell_null_from_empty_in_lists_and_maps() {
    let layout = layout(&[Type::Map(Box::new(list(Type::Int32)))]);
    let entries = vec![
        ("a".into(), Value::List(vec![Value::Int(1), Value::Null, Value::Int(2)])),
        ("b".into(), Value::List(vec![])),
        ("c".into(), Value::Null),
    ];
    let chunks = shredded(&layout, &[(0, Value::Null), (0, Value::Map(entries)), (0, Value::Map(vec![]))]);
    let levels = |chunk: &Chunk| (chunk.definition_levels.clone(), chunk.repetition_levels.clone().unwrap());
    assert_eq!(chunks[0].values, strings(&["a", "b", "c"]));
    assert_eq!(levels(&chunks[0]), (vec![0, 2, 2, 2, 1], vec![0, 0, 1, 1, 0]));
    assert_eq!(chunks[1].values, Values::Int32(vec![1, 2]));
    assert_eq!(levels(&chunks[1]), (vec![0, 5, 4, 5, 3, 2, 1], vec![0, 0, 2, 2, 1, 1, 0]));
}

#[test]
fn a_timestamp_in_nanoseconds_is_split_into_microseconds_and_the_rest() {
    let layout = layout(&[TimeUnit::Millis, TimeUnit::Nanos].map(|unit| list(Type::Timestamp { unit, is_utc: true })));
    let parts = [("time", Leaf::Timestamp { is_utc: true }), ("extra_nanos", Leaf::Int32)];
    let parts = parts.map(|(name, leaf)| Column { name: name.to_owned(), shape: Shape::Leaf(leaf) });
    assert_eq!(layout.columns[0].shape, Shape::List(Box::new(Shape::Struct(parts.into()))));

    let at = |count, unit| Value::Timestamp { count, unit, is_utc: true };
    let nanos = vec![at(-1, TimeUnit::Nanos), Value::Null, at(253_402_300_799_999_999_998, TimeUnit::Nanos)];
    let chunks = shredded(&layout, &[(0, Value::List(vec![at(-2, TimeUnit::Millis)])), (1, Value::List(nanos))]);
    assert_eq!(chunks[0].values, Values::Int64(vec![-2_000, -1, 253_402_300_799_999_999]));
    assert_eq!(chunks[1].values, Values::Int32(vec![0, 999, 998]));
    assert!(chunks[..2].iter().all(|chunk| chunk.definition_levels == [4, 4, 2, 4]));
}

#[test]
fn a_value_that_does_not_fit_leaves_no_part_of_its_row() {
    let millis = Value::Timestamp { count: i64::MAX.into(), unit: TimeUnit::Millis, is_utc: true };
    let keys = |count: usize| Value::Map((0..=count).map(|i| ((i % count).to_string().into(), Value::Null)).collect());
    for (kind, bad, reason) in [
        (Type::Timestamp { unit: TimeUnit::Millis, is_utc: true }, millis, "range"),
        (Type::Decimal { precision: 2, scale: 1 }, Value::Decimal { unscaled: -100, scale: 1 }, "digits"),
        (Type::Time, Value::Time(-1), "24 hours"),
        (Type::Map(Box::new(Type::Bool)), keys(2), "repeats"),
        (Type::Map(Box::new(Type::Bool)), keys(40), "repeats"),
    ] {
        let layout = layout(&[list(record([("s", Type::String), ("x", kind)]))]);
        let row = |last: Value<'static>| {
            Value::List(vec![Value::Record(vec![text("a"), Value::Null]), Value::Record(vec![text("bc"), last])])
        };
        let (mut rows, plan) = (Rows::new(&layout), &layout.plans[&(0, 0)]);
        rows.push_typed(0, plan, &row(Value::Null)).unwrap();
        let before = rows.chunks.clone();
        assert!(rows.push_typed(0, plan, &row(bad)).unwrap_err().contains(reason));
        assert_eq!(rows.chunks, before);
    }
}

#[test]
fn the_size_of_a_row_and_the_number_and_depth_of_columns_are_limited() {
    let default = Value::String("x".repeat(1 << 20).into());
    let old = list(record([("a", Type::Int32)]));
    let wide = layout(&[old, list(Type::Record(vec![Field { default, ..Field::new("b", Type::String) }]))]);
    let refused = Rows::new(&wide).push_typed(0, &wide.plans[&(0, 0)], &Value::List(vec![ints(&[1]); 130]));
    assert!(refused.unwrap_err().contains("128 MiB"));

    let half = |prefix: &str| Type::Record((0..Type::COLUMNS_MAX / 2).map(|i| int(&format!("{prefix}{i}"))).collect());
    let merged = layout(&[record([("inner", half("a"))]), record([("inner", half("b"))])]);
    let inner = Column { name: "inner".to_owned(), shape: Shape::Leaf(Leaf::Json) };
    assert_eq!(merged.columns[0].shape, Shape::Struct(vec![inner]));

    let deep = layout(&[(0..99).fold(Type::Bool, |inner, _| list(inner))]);
    assert_eq!(deep.columns[0].shape, (0..32).fold(Shape::Leaf(Leaf::Json), |inner, _| Shape::List(Box::new(inner))));
}

#[test]
fn every_record_becomes_one_row_with_its_bytes_unless_it_is_typed() {
    let schema = Schema::parse(Format::Avro, r#""long""#, &[]).unwrap();
    let mut batch = Batch::new(Arc::new(layout(&[Type::Int64])));
    let framed = |id, payload: &[u8]| Some(Frame::new(id, payload).to_bytes());
    let records = [framed(0, &[6]), None, framed(1, &[8]), framed(2, &[8]), framed(0, &[]), Some(Vec::new())];
    let schema_of = |id| if id < 2 { Ok(&schema) } else { Err("unknown") };
    let outcomes = records.each_ref().map(|bytes| batch.append(bytes.as_deref(), schema_of));
    assert_eq!(outcomes, [Outcome::Decoded, Outcome::Decoded, Outcome::Json, Outcome::Raw, Outcome::Raw, Outcome::Raw]);
    let chunks = batch.take();
    let levels: Vec<&[i16]> = chunks.iter().map(|chunk| &chunk.definition_levels[..]).collect();
    let (typed, id, json) = ([1, 0, 0, 0, 0, 0], [1, 0, 1, 1, 1, 0], [0, 0, 1, 0, 0, 0]);
    let raw_and_error = [0, 0, 1, 1, 1, 1];
    assert_eq!(levels, [typed, id, raw_and_error, json, raw_and_error]);
    assert_eq!((&chunks[0].values, &chunks[3].values), (&Values::Int64(vec![3]), &strings(&["4"])));
    assert_eq!(chunks[2].values, strings(&["\0\0\0\0\x01\x08", "\0\0\0\0\x02\x08", "\0\0\0\0\0", ""]));
    assert_eq!(batch.bytes(), 0);
}
