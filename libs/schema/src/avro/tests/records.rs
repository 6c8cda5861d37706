use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::types::Value as Datum;
use apache_avro::writer::datum::GenericDatumWriter;

use super::generate::Generator;
use super::{assert_fails, json, last_of_chain, record, schema};
use crate::{Field, Schema, TimeUnit, Type, Value};

/// Goal: agree with another implementation. Method: it writes, we decode and encode again, and it reads.
#[test]
fn records_of_apache_avro_are_decoded_and_encoded_alike() {
    let mut checked = 0;
    for seed in 0..300 {
        let mut generator = Generator::new(seed);
        let sketch = generator.sketch();
        let (ours, theirs) = (schema(&sketch.text()), apache_avro::Schema::parse_str(&sketch.text()).unwrap());
        if matches!(theirs, apache_avro::Schema::Bytes) {
            continue;
        }
        let writer = GenericDatumWriter::builder(&theirs).validate(false).build().unwrap();
        let reader = GenericDatumReader::builder(&theirs).build().unwrap();
        for datum in (0..4).filter_map(|_| generator.datum(&sketch)) {
            let payload = writer.write_value_to_vec(datum.clone()).unwrap();
            let encoded = ours.encode(&ours.to_json(&payload).unwrap(), None).unwrap();
            assert_eq!(encoded, payload, "seed {seed}");
            assert_eq!(reader.read_value(&mut &encoded[..]).unwrap(), datum, "seed {seed}");
            assert!(is_same(&ours.to_value(&payload).unwrap(), &ours.value_type(0).unwrap(), &datum), "seed {seed}");
            checked += 1;
        }
    }
    assert!(checked > 500, "{checked}");
}

#[test]
fn only_bytes_at_the_top_level_have_no_length() {
    for (text, payload) in
        [("'bytes'", &b"\x04hi"[..]), ("{'type':'bytes'}", b"\x04hi"), ("['null','bytes']", b"\x02\x06\x04hi")]
    {
        let schema = schema(text);
        assert_eq!(schema.to_json(payload).unwrap(), json("'BGhp'"));
        assert_eq!(schema.encode(&json("'BGhp'"), None).unwrap(), payload);
        assert_eq!(schema.to_value(payload).unwrap(), Value::Bytes(b"\x04hi".to_vec().into()));
    }
}

fn is_same(value: &Value<'_>, kind: &Type, datum: &Datum) -> bool {
    match (value, kind, datum) {
        (Value::Null, _, Datum::Null) | (Value::Json(_), Type::Json, _) => true,
        (_, _, Datum::Union(_, inner)) if is_same(value, kind, inner) => true,
        (Value::Record(values), Type::Record(columns), Datum::Union(_, inner)) => {
            let set: Vec<_> = values.iter().zip(columns).filter(|(value, _)| **value != Value::Null).collect();
            matches!(set[..], [(value, column)] if is_same(value, &column.kind, inner))
        }
        (Value::Bool(one), Type::Bool, Datum::Boolean(other)) => one == other,
        (Value::Int(one), Type::Int32, Datum::Int(other)) => *one == i64::from(*other),
        (Value::Int(one), Type::Int64, Datum::Long(other)) => one == other,
        (Value::Float(one), Type::Float, Datum::Float(other)) => one == other,
        (Value::Double(one), Type::Double, Datum::Double(other)) => one == other,
        (Value::String(one), Type::String, Datum::String(other) | Datum::Enum(_, other)) => one == other,
        (Value::Bytes(one), Type::Bytes, Datum::Bytes(other) | Datum::Fixed(_, other)) => **one == **other,
        (Value::List(values), Type::List(kind), Datum::Array(items)) if values.len() == items.len() => {
            values.iter().zip(items).all(|(value, item)| is_same(value, kind, item))
        }
        (Value::Map(values), Type::Map(kind), Datum::Map(items)) if values.len() == items.len() => {
            values.iter().all(|(key, value)| items.get(&**key).is_some_and(|item| is_same(value, kind, item)))
        }
        (Value::Record(values), Type::Record(columns), Datum::Record(fields)) if values.len() == fields.len() => {
            let mut all = values.iter().zip(columns).zip(fields);
            all.all(|((value, column), (name, field))| column.name == *name && is_same(value, &column.kind, field))
        }
        _ => false,
    }
}

fn logical(base: &str, rest: &str) -> Schema {
    schema(&format!("{{'name':'F','type':{base},'logicalType':{rest}}}"))
}

fn long(value: i64) -> Vec<u8> {
    schema("'long'").encode(&value.to_string(), None).unwrap()
}

fn again(schema: &Schema, text: &str) -> crate::Result<String> {
    Ok(schema.to_json(&schema.encode(&json(text), None)?)?.replace('"', "'"))
}

#[test]
fn logical_types_are_readable_and_exact() {
    let timestamp = |count: i64, unit, is_utc| Value::Timestamp { count: count.into(), unit, is_utc };
    let decimal = |unscaled, scale| Value::Decimal { unscaled, scale };
    let (cents, uuid) = ("'decimal','precision':4,'scale':2", "00010203-0405-0607-0809-0a0b0c0d0e0f");
    let (power, nanos) = ("-340282366920938463463374607431768211456", "'2262-04-11T23:47:16.854775807Z'");
    let parts = Value::Record(vec![Value::Int(1), Value::Int(2), Value::Int(3)]);
    for (base, rest, payload, text, value) in [
        ("'int'", "'date'", long(-1), "'1969-12-31'", Value::Date(-1)),
        ("'int'", "'date'", long(2_932_896), "'9999-12-31'", Value::Date(2_932_896)),
        ("'int'", "'date'", long(i32::MAX.into()), "2147483647", Value::Date(i32::MAX)),
        ("'int'", "'time-millis'", long(3_600_001), "'01:00:00.001'", Value::Time(3_600_001_000)),
        ("'long'", "'time-micros'", long(-1), "-1", Value::Time(-1)),
        ("'long'", "'timestamp-millis'", long(-1), "'1969-12-31T23:59:59.999Z'", timestamp(-1, TimeUnit::Millis, true)),
        (
            "'long'",
            "'timestamp-millis'",
            long(i64::MIN),
            "-9223372036854775808",
            timestamp(i64::MIN, TimeUnit::Millis, true),
        ),
        ("'long'", "'timestamp-nanos'", long(i64::MAX), nanos, timestamp(i64::MAX, TimeUnit::Nanos, true)),
        ("'long'", "'local-timestamp-micros'", long(0), "'1970-01-01T00:00:00'", timestamp(0, TimeUnit::Micros, false)),
        ("'bytes'", cents, vec![0, 0x80], "'1.28'", decimal(128, 2)),
        ("'bytes'", cents, vec![0x80], "'-1.28'", decimal(-128, 2)),
        ("'bytes'", cents, vec![0], "'0.00'", decimal(0, 2)),
        ("'fixed','size':3", cents, vec![0xff; 3], "'-0.01'", decimal(-1, 2)),
        (
            "'bytes'",
            "'decimal','precision':39",
            [&[0xff][..], &[0; 16]].concat(),
            &format!("'{power}'"),
            Value::String(power.into()),
        ),
        ("'bytes'", "'big-decimal'", vec![2, 120, 4], "'1.20'", Value::String("1.20".into())),
        ("'bytes'", "'big-decimal'", vec![2, 12, 5], "'12e3'", Value::String("12e3".into())),
        ("'fixed','size':16", "'uuid'", (0..16).collect(), &format!("'{uuid}'"), Value::String(uuid.into())),
        (
            "'fixed','size':12",
            "'duration'",
            vec![1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0],
            "{'months':1,'days':2,'milliseconds':3}",
            parts,
        ),
        // Invalid and unknown logical types are ignored.
        ("'long'", "'date'", long(1), "1", Value::Int(1)),
        ("'int'", "'unknown'", long(1), "1", Value::Int(1)),
        ("'bytes'", "'decimal','precision':1,'scale':2", vec![1], "'AQ=='", Value::Bytes(vec![1].into())),
        ("'fixed','size':1", "'decimal','precision':3", vec![1], "'AQ=='", Value::Bytes(vec![1].into())),
    ] {
        let schema = logical(base, rest);
        assert_eq!(schema.to_json(&payload).unwrap(), json(text));
        assert_eq!(schema.encode(&json(text), None).unwrap(), payload, "{text}");
        assert_eq!(schema.to_value(&payload).unwrap(), value);
    }
}

#[test]
fn decimals_of_any_length_keep_their_digits() {
    let (narrow, wide) =
        (logical("'bytes'", "'decimal','precision':38"), logical("'bytes'", "'decimal','precision':1000"));
    for unscaled in (0..126).flat_map(|bits| [1i128 << bits, (1 << bits) - 1, -1 << bits, (-1 << bits) - 1]) {
        let payload = narrow.encode(&unscaled.to_string(), None).unwrap();
        assert_eq!(narrow.to_value(&payload).unwrap(), Value::Decimal { unscaled, scale: 0 });
        assert_eq!(wide.to_json(&payload).unwrap(), format!("\"{unscaled}\""));
    }
    let longest = format!("'-{}'", "9".repeat(1_000));
    assert_eq!(again(&wide, &longest).unwrap(), longest);
    assert_fails(narrow.to_value(&wide.encode("1e38", None).unwrap()), "precision of 38");
    assert_fails(wide.to_json(&[1; 5_000]), "more than 1000 digits");
}

#[test]
fn other_spellings_are_encoded_unless_they_would_lose_something() {
    let cents = logical("'bytes'", "'decimal','precision':4,'scale':2");
    let (utc, local) = (logical("'long'", "'timestamp-millis'"), logical("'long'", "'local-timestamp-millis'"));
    let wrapped = schema(&format!("['null',{}]", record("a.R", &["R 'int'"])));
    let mixed = schema("['float','double','bytes','long','string','null']");
    for (schema, text, expected) in [
        (&cents, "1.5", Ok("'1.50'")),
        (&cents, "1200e-3", Ok("'1.20'")),
        (&cents, "1.505", Err("more than 2 digits after the point")),
        (&cents, "100", Err("precision of 4")),
        (&cents, "1e999999999", Err("precision of 4")),
        (&utc, "'2024-01-01 02:00+02:00'", Ok("'2024-01-01T00:00:00Z'")),
        (&utc, "1000", Ok("'1970-01-01T00:00:01Z'")),
        (&utc, "'2024-01-01T00:00:00'", Err("expected a timestamp such as '2024-01-31T12:34:56.123Z'")),
        (&utc, "'2024-01-01T00:00:00.0001Z'", Err("expected a timestamp")),
        (&local, "'2024-01-01T00:00:00+02:00'", Err("expected a timestamp")),
        (&logical("'int'", "'date'"), "'2024-01-01T10:00'", Err("expected a date")),
        (&schema("'long'"), "9007199254740993.0", Ok("9007199254740993")),
        (&schema("'long'"), "9223372036854775808", Err("expected an integer of 64 bits")),
        (&schema("'int'"), "2147483648", Err("expected an integer of 32 bits")),
        (&schema("'int'"), "1.5", Err("found 1.5")),
        (&schema("'float'"), "1e39", Err("expected a float")),
        (&schema("'float'"), "'NaN'", Ok("'NaN'")),
        (&schema("'double'"), "'-Infinity'", Ok("'-Infinity'")),
        (&schema("['null','string']"), "{'string':'x'}", Ok("'x'")),
        (&wrapped, "{'R':1}", Ok("{'R':1}")),
        (&wrapped, "{'R':{'R':1}}", Ok("{'R':1}")),
        (&wrapped, "{'a.R':{'R':1}}", Ok("{'R':1}")),
        (&mixed, "9007199254740993", Ok("{'long':9007199254740993}")),
        (&mixed, "0.1", Ok("{'double':0.1}")),
        (&mixed, "'abcd'", Ok("{'string':'abcd'}")),
        (&mixed, "{'float':1}", Ok("{'float':1.0}")),
        (&mixed, "{'long':'x'}", Err("expected an integer")),
        (&mixed, "true", Err("expected one of [float, double, bytes, long, string, null], found true")),
    ] {
        match expected {
            Ok(expected) => assert_eq!(again(schema, text).unwrap(), expected),
            Err(expected) => assert_fails(again(schema, text), expected),
        }
    }
}

#[test]
fn defaults_fill_omitted_fields_and_columns() {
    let inner = format!("r {},'default':{{'b':2}}", record("S", &["a 'int','default':1", "b 'int'"]));
    let cents = "d {'type':'bytes','logicalType':'decimal','precision':4,'scale':2},'default':'\\u00ff'";
    let schema = schema(&record("R", &[cents, "u ['null','int','string'],'default':'x'", &inner, "n ['int','null']"]));
    assert_eq!(again(&schema, "{}").unwrap(), "{'d':'-0.01','u':{'string':'x'},'r':{'a':1,'b':2},'n':null}");
    let Some(Type::Record(columns)) = schema.value_type(0) else { panic!("expected a record") };
    let defaults = Value::Record(columns.into_iter().map(|column| column.default).collect());
    assert_eq!(defaults, schema.to_value(&schema.encode("{}", None).unwrap()).unwrap());
}

#[test]
fn an_error_names_the_field() {
    let item = record("Item", &["price 'int'", "note 'string','default':null"]);
    let order = schema(&record("a.Order", &[&format!("items ['null',{{'type':'array','items':{item}}}]")]));
    for (text, expected) in [
        (
            "{'items':[{'price':1,'note':''},{'price':'1'}]}",
            "Order.items[1].price: expected an integer of 32 bits, found '1'",
        ),
        ("{'items':{'array':[{}]}}", "Order.items[0].price: the field is missing, and it has no default"),
        ("{'items':[{'price':1}]}", "Order.items[0].note: the field is missing, and its default does not fit"),
        ("{'item':[]}", "Order.item: the record Order has no such field"),
        ("{'items':[],'items':[]}", "Order.items: the field is given twice"),
        ("{'items':", "the record is not JSON"),
    ] {
        assert_fails(order.encode(&json(text), None), expected);
    }
    for (payload, expected) in [
        (&b"\x02\x02\x00\x04x"[..], "Order.items[0].note: the bytes end before the value does"),
        (b"\x02\x02\x00\x02\xff\x00", "Order.items[0].note: a string is not UTF-8"),
        (b"\x02\x02\x00\x01", "Order.items[0].note: a length is negative"),
        (b"\x02\x02\xff\xff\xff\xff\x7f", "Order.items[0].price: an int has more than 32 bits"),
        (&[0xff; 11], "Order.items: a number has more than 64 bits"),
        (b"\x04", "Order.items: the bytes name branch 2, and the schema has 2"),
        (b"\x00ab", "Order: 2 bytes follow the value"),
    ] {
        assert_fails(order.to_json(payload), expected);
        assert_fails(order.to_value(payload), expected);
    }
}

#[test]
fn a_key_in_an_error_is_escaped() {
    assert_fails(schema("{'type':'map','values':'int'}").to_json(b"\x02\x02\n"), "['\\n']: the bytes end");
}

#[test]
fn blocks_may_state_their_size() {
    assert_eq!(schema("{'type':'array','items':'int'}").to_json(&[3, 4, 2, 4, 2, 6, 0]).unwrap(), "[1,2,3]");
}

#[test]
fn unions_and_recursion_have_columns() {
    let [first, second] = ["a.X", "b.X"].map(|name| format!("{{'type':'fixed','name':'{name}','size':1}}"));
    let third = "{'type':'enum','name':'a.Y','aliases':['Z'],'symbols':['A']}";
    let schema =
        schema(&record("L", &[&format!("v [{first},'null',{second},{third}]"), "next ['null','L'],'aliases':['n']"]));
    let aliased = |name: &str, kind, alias: &str| Field { aliases: vec![alias.to_owned()], ..Field::new(name, kind) };
    let branches =
        vec![Field::new("a.X", Type::Bytes), Field::new("b.X", Type::Bytes), aliased("Y", Type::String, "Z")];
    let columns = vec![Field::new("v", Type::Record(branches)), aliased("next", Type::Json, "n")];
    assert_eq!(schema.value_type(0), Some(Type::Record(columns)));
    let chosen = Value::Record(vec![Value::Null, Value::Null, Value::String("A".into())]);
    let next = Value::Json(json("{'v':null,'next':null}").into());
    assert_eq!(schema.to_value(&[6, 0, 2, 2, 0]).unwrap(), Value::Record(vec![chosen, next]));
}

#[test]
fn few_bytes_cannot_stand_for_unbounded_work() {
    let nulls = schema("{'type':'array','items':'null'}");
    let doubling = last_of_chain(&[], &["a @", "b @"], 60);
    let long_names = format!("{{'type':'array','items':{}}}", record("R", &[&format!("{} 'null'", "n".repeat(1_000))]));
    assert_fails(nulls.to_value(&long(i64::MIN).repeat(2)), "more than 100000 values");
    assert_fails(nulls.to_json(&long(1_000).repeat(1_000)), "more than 100000 values");
    assert_fails(doubling.to_json(&[]), "more than 100000 values");
    assert_fails(doubling.to_value(&[]), "more than 100000 values");
    assert_fails(schema(&long_names).to_json(&long(40_000)), "times as large");
    assert_fails(schema(&record("R", &["r 'R'"])).to_value(&[]), "nested more than 100 levels");
    assert_fails(last_of_chain(&[], &["a @"], 1_000).to_value(&[]), "nested more than 100 levels");

    fn count(kind: &Type) -> usize {
        let Type::Record(columns) = kind else { return 0 };
        columns.iter().map(|column| 1 + count(&column.kind)).sum()
    }
    assert_eq!(count(&doubling.value_type(0).unwrap()), Type::COLUMNS_MAX);
}

/// Each level fits both records until its last field, which would take 2^40 steps without a memory of misfits.
#[test]
fn nested_unions_are_matched_in_polynomial_time() {
    let second = record("B", &["next ['null','A','B']", "tag 'string'"]);
    let schema = schema(&record("A", &[&format!("next ['null','A',{second}]"), "tag 'int'"]));
    let nested = |tag: &str| format!("{}{{'tag':{tag}}}{},'tag':1}}", "{'next':".repeat(41), ",'tag':''}".repeat(40));
    assert_eq!(again(&schema, &nested("1")).unwrap().matches("'B'").count(), 40);
    assert_fails(again(&schema, &nested("true")), ".next.tag: expected an integer of 32 bits, found true");
}
