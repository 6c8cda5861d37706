use std::process::Command;

use super::generate::Generator;
use super::{chain, last_of_chain, record, schema};

fn found(reader: &str, writer: &str) -> String {
    let found = schema(reader).incompatibilities(&schema(writer));
    found.iter().map(|found| format!("{} {}", found.rule, found.path)).collect::<Vec<_>>().join("; ")
}

#[test]
fn numbers_only_widen_and_strings_are_bytes() {
    let names = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
    let promoted = "long<int float<int float<long double<int double<long double<float bytes<string string<bytes";
    for (reader, writer) in names.iter().flat_map(|reader| names.map(|writer| (*reader, writer))) {
        let is_compatible = reader == writer || promoted.contains(&format!("{reader}<{writer}"));
        let expected = if is_compatible { "" } else { "TYPE_MISMATCH the top level" };
        assert_eq!(found(&format!("'{reader}'"), &format!("'{writer}'")), expected, "{reader} from {writer}");
    }
}

#[test]
fn a_number_keeps_its_scale_and_its_unit() {
    let decimal = |rest: &str| format!("{{'type':'bytes','logicalType':'decimal',{rest}}}");
    let fixed =
        |scale| format!("{{'type':'fixed','name':'F','size':8,'logicalType':'decimal','precision':9,'scale':{scale}}}");
    let logical = |kind: &str, name: &str| format!("{{'type':'{kind}','logicalType':'{name}'}}");
    let debezium = |name: &str| format!("['null',{{'type':'long','connect.name':'io.debezium.time.{name}'}}]");
    let (millis, micros) = (logical("long", "timestamp-millis"), logical("long", "timestamp-micros"));
    let local = logical("long", "local-timestamp-millis");
    let connect = |scale: u32| {
        let name = "org.apache.kafka.connect.data.Decimal";
        format!("{{'type':'bytes','connect.name':'{name}','connect.parameters':{{'scale':'{scale}'}}}}")
    };
    let (scale, unit) = ("DECIMAL_SCALE_CHANGED R.f", "TIME_UNIT_CHANGED R.f");
    for (reader, writer, expected) in [
        (decimal("'precision':9,'scale':4"), decimal("'precision':9,'scale':2"), scale),
        (decimal("'precision':9,'scale':2"), decimal("'precision':9"), scale),
        (decimal("'precision':12,'scale':2"), decimal("'precision':9,'scale':2"), ""),
        (logical("bytes", "big-decimal"), decimal("'precision':9"), scale),
        (fixed(4), fixed(2), scale),
        (micros.clone(), millis.clone(), unit),
        (millis.clone(), logical("int", "date"), unit),
        (logical("long", "time-micros"), logical("int", "time-millis"), unit),
        (format!("['double',{micros}]"), millis.clone(), unit),
        (millis.clone(), "'long'".to_owned(), ""),
        (debezium("MicroTimestamp"), debezium("Timestamp"), unit),
        (format!("['null',{micros}]"), debezium("Timestamp"), unit),
        (format!("['null',{local}]"), debezium("Timestamp"), ""),
        (format!("['null',{millis}]"), debezium("Timestamp"), unit),
        (local.clone(), millis.clone(), unit),
        (micros.clone(), logical("long", "time-micros"), unit),
        (debezium("MicroTimestamp"), debezium("MicroTime"), unit),
        (debezium("NanoDuration"), debezium("MicroDuration"), unit),
        (connect(4), connect(2), scale),
        (decimal("'precision':9,'scale':4"), connect(2), scale),
        (decimal("'precision':9,'scale':2"), connect(2), ""),
    ] {
        let [reader, writer] = [reader, writer].map(|kind| record("R", &[&format!("f {kind}")]));
        assert_eq!(found(&reader, &writer), expected, "{reader} from {writer}");
    }
}

#[test]
fn the_type_of_a_field_follows_schema_resolution() {
    let enumeration = |rest: &str| format!("{{'type':'enum','name':'E','symbols':{rest}}}");
    let fixed = |name: &str, rest: &str| format!("{{'type':'fixed','name':'{name}','size':{rest}}}");
    let (int_in_a, string_in_b) = (record("a.X", &["v 'int'"]), record("b.X", &["v 'string'"]));
    for (reader, writer, expected) in [
        ("['null','long']", "'int'", ""),
        ("'int'", "['null','int']", "TYPE_MISMATCH R.f"),
        ("'double'", "['int','float']", ""),
        ("['string','int']", "['int','string']", ""),
        ("['null','int']", "['null','long']", "MISSING_UNION_BRANCH R.f"),
        ("'int'", "[]", ""),
        ("[]", "'int'", "MISSING_UNION_BRANCH R.f"),
        ("{'type':'array','items':'long'}", "{'type':'array','items':'int'}", ""),
        ("{'type':'array','items':'int'}", "{'type':'array','items':'long'}", "TYPE_MISMATCH R.f[]"),
        ("['null',{'type':'map','values':'int'}]", "{'type':'map','values':'long'}", "TYPE_MISMATCH R.f{}"),
        ("{'type':'map','values':'int'}", "{'type':'array','items':'int'}", "TYPE_MISMATCH R.f"),
        (&enumeration("['B','A']"), &enumeration("['A']"), ""),
        (&enumeration("['A']"), &enumeration("['A','B']"), "MISSING_ENUM_SYMBOLS R.f"),
        (&enumeration("['A'],'default':'A'"), &enumeration("['A','B']"), ""),
        (&enumeration("['A']"), &enumeration("['A','B'],'default':'A'"), "MISSING_ENUM_SYMBOLS R.f"),
        ("'string'", &enumeration("['A']"), "TYPE_MISMATCH R.f"),
        (&fixed("F", "2"), &fixed("F", "3"), "FIXED_SIZE_MISMATCH R.f"),
        ("'bytes'", &fixed("F", "3"), "TYPE_MISMATCH R.f"),
        (&fixed("G", "2"), &fixed("F", "2"), "NAME_MISMATCH R.f"),
        (&fixed("a.F", "2"), &fixed("b.F", "2"), ""),
        (&fixed("a.G", "2,'aliases':['F']"), &fixed("a.F", "2"), ""),
        (&fixed("a.G", "2,'aliases':['F']"), &fixed("b.F", "2"), "NAME_MISMATCH R.f"),
        (&fixed("a.G", "2,'aliases':['.F']"), &fixed("F", "2"), ""),
        (&fixed("a.G", "2"), &fixed("a.F", "2,'aliases':['G']"), "NAME_MISMATCH R.f"),
        (&format!("['null',{}]", fixed("G", "2,'aliases':['F']")), &fixed("F", "2"), ""),
        (&format!("[{int_in_a},{string_in_b}]"), &record("a.X", &["v 'bytes'"]), ""),
        (&format!("['int',{int_in_a}]"), &format!("['int',{string_in_b}]"), "TYPE_MISMATCH R.f.X.v"),
    ] {
        let [reader, writer] = [reader, writer].map(|kind| record("R", &[&format!("f {kind}")]));
        assert_eq!(found(&reader, &writer), expected, "{reader} from {writer}");
    }
}

#[test]
fn fields_match_by_name_or_alias_or_need_a_default() {
    let missing = "READER_FIELD_MISSING_DEFAULT_VALUE R.c";
    for (reader, expected) in [
        (&["b 'long'", "a 'long'"][..], ""),
        (&[], ""),
        (&["c 'int'"], missing),
        (&["c ['null','int']"], missing),
        (&["c ['null','int'],'default':null"], ""),
        (&["c ['int','null'],'default':null"], ""),
        (&["c 'string','default':null"], missing),
        (&["c {'type':'enum','name':'E','symbols':['A'],'default':'A'}"], missing),
        (&["c 'int','aliases':['a']"], ""),
        (&["c 'string','aliases':['a'],'default':''"], "TYPE_MISMATCH R.c"),
        (&["a 'int','aliases':['b']"], "AMBIGUOUS_FIELD_ALIAS R.a"),
        (&["a 'string'", "b 'string'"], "TYPE_MISMATCH R.a; TYPE_MISMATCH R.b"),
    ] {
        assert_eq!(found(&record("R", reader), &record("R", &["a 'int'", "b 'int'"])), expected, "{reader:?}");
    }
}

#[test]
fn a_message_names_the_field_and_the_way_out() {
    let order = |kind: &str| {
        let item = record("Item", &[&format!("price '{kind}'")]);
        schema(&record("shop.Order", &[&format!("items ['null',{{'type':'array','items':{item}}}]")]))
    };
    assert_eq!(
        order("int").incompatibilities(&order("double"))[0].to_string(),
        "TYPE_MISMATCH at Order.items[].price: the reader's int cannot hold the writer's double; keep the type, or use a new field"
    );
}

#[test]
fn a_mismatch_spreads_through_recursive_types() {
    let list = |kind: &str| record("L", &["next ['null','L']", &format!("value '{kind}'")]);
    assert_eq!(found(&list("long"), &list("int")), "");
    assert_eq!(found(&list("int"), &list("long")), "TYPE_MISMATCH L.value");

    // a.X fails only after Y was compared under the assumption that a.X holds. The field g needs that result again.
    let inner = format!("y {}", record("Y", &["back ['null','a.X']"]));
    let reader = format!("f [{},{}]", record("a.X", &[&inner, "v 'int'"]), record("b.X", &[]));
    let writer = format!("f {}", record("a.X", &[&inner, "v 'long'"]));
    assert_eq!(found(&record("R", &[&reader]), &record("R", &[&writer])), "");
    let [reader, writer] = [reader, writer].map(|first| record("R", &[&first, "g 'a.Y'"]));
    assert_eq!(found(&reader, &writer), "TYPE_MISMATCH R.g.back.v");
}

#[test]
fn a_long_chain_with_exponentially_many_paths_is_compared() {
    let [narrow, wide] = ["v 'int'", "v 'long'"].map(|first| last_of_chain(&[first], &["a @", "b @"], 3_000));
    assert_eq!(wide.incompatibilities(&narrow), []);
    let [found] = &narrow.incompatibilities(&wide)[..] else { panic!("expected one") };
    assert!(found.path.starts_with("T3000.(...).a.a") && found.path.ends_with(".a.v"), "{}", found.path);
}

#[test]
fn a_wide_union_is_compared_by_name() {
    let wide = schema(&chain(&[], &["v 'int'"], 3_000));
    assert_eq!(wide.incompatibilities(&wide), []);
}

#[test]
fn quadratically_many_matches_are_refused() {
    let union = |fields: &[&str]| {
        let records: Vec<String> = (0..100).map(|number| record(&format!("n{number}.X"), fields)).collect();
        format!("[{}]", records.join(","))
    };
    let aliased = format!("v 'int','aliases':[{}'z']", "'y',".repeat(300));
    assert_eq!(found(&union(&[&aliased]), &union(&[])), "SCHEMA_TOO_COMPLEX the top level");
}

/// `AVRO_ORACLE` is a Java program that prints a verdict and the reader's schema for each two lines of a file.
#[test]
#[ignore = "needs Java: run tests/compat/avro-oracle/run"]
fn java_gives_the_same_verdicts() {
    let number = |name: &str| std::env::var(name).unwrap().parse::<u64>().unwrap();
    let seeds = number("AVRO_FIRST_SEED")..number("AVRO_FIRST_SEED") + number("AVRO_PAIRS");
    let pairs: Vec<[String; 2]> = seeds.clone().map(|seed| Generator::new(seed).pair().map(|one| one.text())).collect();
    let file = std::env::var("AVRO_PAIRS_FILE").unwrap();
    std::fs::write(&file, pairs.as_flattened().join("\n")).unwrap();
    let output = Command::new("java").args([std::env::var("AVRO_ORACLE").unwrap(), file]).output().unwrap();
    let lines = str::from_utf8(&output.stdout).unwrap().lines();
    let (verdicts, printed): (Vec<&str>, Vec<&str>) = lines.map(|line| line.split_once(' ').unwrap()).unzip();
    assert_eq!(verdicts.len(), pairs.len(), "{}", String::from_utf8_lossy(&output.stderr));

    for ([reader, _], printed) in pairs.iter().zip(printed) {
        assert!(schema(reader).identity() == schema(printed).identity(), "Java prints {reader} as {printed}");
    }

    let mut disagreements = 0;
    for ((seed, [reader, writer]), verdict) in seeds.zip(&pairs).zip(&verdicts) {
        let ours = found(reader, writer);
        if *verdict != if ours.is_empty() { "COMPATIBLE" } else { "INCOMPATIBLE" } {
            disagreements += 1;
            println!("seed {seed}: Java says {verdict}, and we found [{ours}]\nreader {reader}\nwriter {writer}");
        }
    }
    let compatible = verdicts.iter().filter(|verdict| **verdict == "COMPATIBLE").count();
    let incompatible = pairs.len() - compatible;
    println!(
        "{} pairs: {compatible} compatible, {incompatible} incompatible, {disagreements} disagreements",
        pairs.len()
    );
    assert_eq!(disagreements, 0);
    assert!(compatible.min(incompatible) > pairs.len() / 4);
}
