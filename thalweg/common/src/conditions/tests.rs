use super::*;

fn holds(conditions: &str, json: &str) -> Option<bool> {
    conditions.parse::<Conditions>().unwrap().hold_for(json.as_bytes(), &mut Scratch::default())
}

fn check(json: &str, holding: &[&str], failing: &[&str]) {
    for (conditions, expected) in [(holding, true), (failing, false)] {
        for condition in conditions {
            assert_eq!(holds(condition, json), Some(expected), "{condition}");
        }
    }
}

#[test]
fn fields_are_compared_by_type() {
    let order = r#"{"id": 9007199254740993, "total": 10.0, "paid": false, "a.b": "x and y", "zip": "01067",
        "items": [{"sku": "é-1"}, {"sku": "b"}], "note": null, "\u00e9": "f(x)"}"#;
    let holding = [
        "id == 9007199254740993",
        "id>9007199254740992",
        "total = 10 AND total <= 1e1 && total > -3",
        "$.paid == false and .paid != null",
        r#""a.b" == "x and y" and ['a.b'] contains 'and'"#,
        "items[0].sku == é-1 and items[1].sku >= b",
        "zip == 01067 and zip contains 106",
        "note == null and missing.deep[3] == null and items[2] == null and total.x != 1",
        "items != null",
        "é == f(x) and (é contains f(x))",
    ];
    let failing = [
        "id == 9007199254740992",
        r#"total == "10""#,
        "total == 10 and paid == true",
        "missing < 1",
        "total contains 1",
    ];
    check(order, &holding, &failing);
}

#[test]
fn a_dot_joins_names_or_is_part_of_one() {
    for json in
        [r#"{"a.b.c": 1}"#, r#"{"a.b": {"c": 1}}"#, r#"{"a": {"b.c": 1}, "a.b": 2}"#, r#"{"a": {"b": {"c": 1}}}"#]
    {
        check(json, &["a.b.c == 1"], &["a.b.c != 1", "a.b == 1", "a.b.c.d == 1", "b.c == 1"]);
    }
    check(r#"{"ab": 1, "a.": 1, "a.bc": 1}"#, &["a.b == null"], &[]);
}

#[test]
fn quoted_numbers_compare_with_numbers() {
    let json = r#"{"id": "9007199254740993", "total": "12.50", "status": "503", "time": "-", "word": "inf"}"#;
    let holding = [r#"id == 9007199254740993 and total > 9 and total == 12.5 and total == "12.50""#, "status >= 500"];
    check(json, &holding, &["id == 9007199254740992", "status != 503", "status > 1000", "time < 1", "word > 1"]);
}

#[test]
fn numbers_are_compared_as_decimals() {
    let json = r#"{"iccid": 89014103211118510720, "lat": "51.507351234567891", "price": "0.50", "zero": -0.0,
        "huge": 1e999, "ids": [[89014103211118510720]], "zip": "1067", "version": "1.2.3"}"#;
    let holding = [
        "iccid == 89014103211118510720 and iccid =~ ^89014103211118510720$ and ids contains 89014103211118510720",
        "lat == 51.507351234567891 and lat > 51.50735123456789",
        "price == .5 and price < +1 and price > .49 and zip < 02000",
        "zero == 0 and zero < 1e-999 and huge > 9e998",
    ];
    let failing = ["iccid == 89014103211118510721", "ids contains 89014103211118510721", "zip == 01067", "version > 0"];
    check(json, &holding, &failing);
}

#[test]
fn times_are_compared_whatever_their_offsets() {
    let json = r#"{"at": "2026-02-01T00:30:00+01:00", "day": "2026-01-31", "python": "2026-01-31 23:30:00,250",
        "backup": "2026-01-31-full", "id": "20260131", "none": "-", "old": "1969-12-31T23:59:59.5Z"}"#;
    let holding = [
        r#"at == 2026-01-31T23:30:00Z and at == "2026-01-31 15:30 -08:00" and at < 2026-02-01 and at > 2026-1-31"#,
        "at contains 2026-02-01 and day == 2026-01-31 and python > 2026-01-31T23:30:00Z and old < 1970-01-01",
        "backup >= 2026-01-31 and backup < 2026-02-01 and backup == 2026-01-31-full",
    ];
    let failing = ["at > 2026-01-31T23:45:00Z", "backup == 2026-01-31", "id == 2026-01-31", "none < 2026-01-31"];
    check(json, &holding, &failing);
    let holding = ["at > 2026-01-31T12:00:00Z and at < 2026-01-31T12:00:00.2Z", "at < '2026-02-30'"];
    check(r#"{"at": "2026-01-31T13:00:00.123456789012+01:00"}"#, &holding, &["at == 2026-02-30"]);
}

#[test]
fn a_tested_field_has_at_most_15_levels_of_lists() {
    let nested = |count: usize| format!(r#"{{"a": {}1{}}}"#, "[".repeat(count), "]".repeat(count));
    assert_eq!([15, 16, 100_000].map(|count| holds("a == 1", &nested(count))), [Some(true), None, None]);
    assert_eq!(holds("a.b == 1", &nested(100_000)), None);
}

#[test]
fn a_list_stands_for_each_of_its_items() {
    let json = r#"{"tags": ["web", "slow"], "ports": [80, 443], "spans": [{"ms": 1}, {"ms": 9}], "none": [null]}"#;
    let holding = ["tags contains slow", "tags == web", "tags != fast", "ports contains 80", "spans.ms > 5"];
    let failing = ["tags != web", "tags[0] == slow", "ports contains 44", "spans[0].ms > 5", "none == null"];
    check(json, &holding, &failing);
}

#[test]
fn and_binds_more_tightly_than_or() {
    let holding = ["a == 1 or a == 2 and order == 2", "a == 2 || order == 1", "(a == 2 OR a == 1)and(order == 1)"];
    let failing = ["(a == 1 or a == 2) and order == 2", r#"((a == "1") or a == 3)"#];
    check(r#"{"a": 1, "order": 1}"#, &holding, &failing);
}

#[test]
fn regular_expressions_keep_their_backslashes() {
    let json = r#"{"path": "/api/17 \"x\"", "status": 503, "tags": ["a", "Slow"]}"#;
    let holding =
        [r#"path =~ "^/api/\d+\b \"x""#, r"path=~'\d x?'", "status =~ ^5", "(tags =~ (?i)^(slow)$)", "b !~ x"];
    check(json, &holding, &["path =~ ^api", "path !~ [0-9]", "tags !~ ^a$", "missing =~ .*"]);
}

#[test]
fn a_value_that_is_not_json_is_not_judged() {
    for json in ["", "text", r#"{"a": 1"#, r#"{"a": 1} x"#, &"[".repeat(100_000)] {
        assert_eq!(holds("a != 2", json), None, "{json:.20}");
    }
}

#[test]
fn an_error_says_what_was_expected_and_where() {
    for (text, expected) in [
        ("", "a field at the end"),
        ("a..b == 1", "a field at '.b == 1'"),
        ("a[x] == 1", "a field"),
        ("status", "or contains at the end"),
        ("a ===1", "a value at '=1'"),
        (r#"a == "open"#, "a value"),
        ("a == [1]", "a value"),
        ("a < true", "a number, a time or a string at 'true'"),
        ("a>1&b<2", "a string at '1&b<2'"),
        ("a > 2026-02-30", "2026-02-30 is not a valid time"),
        ("a <= 2026-01-31T25:00:00Z", "not a valid time"),
        ("a==x&&y", "or contains at the end"),
        ("a == 1 order == 2", "'and' or 'or' at 'order == 2'"),
        ("a == 1 or", "a field at the end"),
        ("(a == 1", "or ')' at the end"),
        (r#"a =~ "x\""#, "a regular expression at"),
        ("a =~ (", "unclosed group"),
        (r"a =~ \w{9999}", "too large"),
        (&["a =~ b"; 9].join(" or "), "more than 8 regular expressions"),
        (&"(".repeat(1_000), "more than 32 levels"),
        (&"é".repeat(600), "more than 1024 bytes"),
    ] {
        let error = text.parse::<Conditions>().unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
}
