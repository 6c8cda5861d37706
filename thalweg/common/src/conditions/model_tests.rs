//! Compares conditions with a plain model, which knows what each value means and parses nothing.

use std::cmp::Ordering;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::{Conditions, Scratch};

/// Goal: no spelling of a condition or a value changes the result. Method: draw both from a few close values, write
/// them in random ways, and compare the search with the model.
#[test]
fn a_search_agrees_with_the_model() {
    let (mut scratch, mut holding_count) = (Scratch::default(), 0);
    for seed in 0..SEED_COUNT {
        let rng = &mut StdRng::seed_from_u64(seed);
        let formula = Formula::draw(rng, 2);
        let text = formula.text(rng, false);
        let conditions: Conditions = text.parse().unwrap_or_else(|error| panic!("seed {seed}: {text}: {error}"));
        for _ in 0..RECORD_COUNT {
            let record = Value::object(rng, 2);
            let (json, expected) = (record.json(rng), formula.holds(&record));
            let found = conditions.hold_for(json.as_bytes(), &mut scratch);
            assert_eq!(found, Some(expected), "seed {seed}: {text} for {json}");
            holding_count += u64::from(expected);
        }
    }
    assert!((20..80).contains(&(100 * holding_count / (SEED_COUNT * RECORD_COUNT))), "{holding_count}");
}

enum Value {
    Null,
    Boolean(bool),
    /// In thousandths.
    Number(i128),
    /// In nanoseconds since 2026-01-15T00:00:00Z.
    Time(i64),
    Lines(Vec<&'static str>),
    List(Vec<Value>),
    Object(Vec<(&'static str, Value)>),
}

enum Formula {
    Compare(Vec<&'static str>, &'static str, Value),
    /// Whether the field has this line, or lacks it.
    Line(Vec<&'static str>, bool, &'static str),
    And(Box<[Formula; 2]>),
    Or(Box<[Formula; 2]>),
}

impl Value {
    fn object(rng: &mut StdRng, depth: u32) -> Value {
        let names = Vec::from_iter(NAMES.into_iter().filter(|_| rng.random_bool(0.9)));
        Value::Object(names.into_iter().map(|name| (name, Value::draw(rng, depth))).collect())
    }

    fn draw(rng: &mut StdRng, depth: u32) -> Value {
        match rng.random_range(0..8) {
            0 if depth > 0 => Value::object(rng, depth - 1),
            1 if depth > 0 => Value::List((0..rng.random_range(0..4)).map(|_| Value::draw(rng, depth - 1)).collect()),
            2 => Value::Lines((0..rng.random_range(1..4)).map(|_| pick(rng, &LINES)).collect()),
            _ => Value::operand(rng),
        }
    }

    fn operand(rng: &mut StdRng) -> Value {
        match rng.random_range(0..9) {
            0 => Value::Null,
            1 => Value::Boolean(rng.random()),
            2 => Value::Lines(vec![pick(rng, &LINES[1..])]),
            3..6 => Value::Time(pick(rng, &[0, 1_800, 86_400]) * SECOND_NS + pick(rng, &[0, 0, 1, 250_000_000])),
            _ => {
                let near = pick(rng, &[0, 1_500, 1_000 << 53, 89_014_103_211_118_510_720_000]);
                Value::Number(pick(rng, &[1, 1, -1]) * (near + pick(rng, &[0, 0, 1, 1_000])))
            }
        }
    }

    /// The values at `path`, each with whether it is an item of a list there.
    fn at(&self, path: &[&str], is_item: bool) -> Vec<(&Value, bool)> {
        match (self, path.split_first()) {
            (Value::List(items), None) => {
                items.iter().flat_map(|item| item.at(path, true)).chain([(self, is_item)]).collect()
            }
            (Value::List(items), Some(_)) => items.iter().flat_map(|item| item.at(path, false)).collect(),
            (Value::Object(fields), Some((first, rest))) => {
                fields.iter().filter(|(name, _)| name == first).flat_map(|(_, value)| value.at(rest, false)).collect()
            }
            (_, None) => vec![(self, is_item)],
            (_, Some(_)) => Vec::new(),
        }
    }

    fn order(&self, operand: &Value) -> Option<Ordering> {
        match (self, operand) {
            (Value::Boolean(a), Value::Boolean(b)) => Some(a.cmp(b)),
            (Value::Number(a), Value::Number(b)) => Some(a.cmp(b)),
            (Value::Time(a), Value::Time(b)) => Some(a.cmp(b)),
            (Value::Lines(a), Value::Lines(b)) => Some(a.cmp(b)),
            _ => None,
        }
    }

    fn json(&self, rng: &mut StdRng) -> String {
        let comma = pick(rng, &[",", " ,\n"]);
        match self {
            Value::Null => "null".to_owned(),
            Value::Boolean(value) => value.to_string(),
            Value::Number(number) => format!("{0}{1}{0}", pick(rng, &["", "", "\""]), number_text(*number, rng)),
            Value::Time(ns) => format!("\"{}\"", time_text(*ns, &["T", "t", " "], rng)),
            Value::Lines(lines) => {
                let end = pick(rng, &[r"\n", r"\r\n", r"\u000a"]);
                let is_ended = lines.last() == Some(&"") || (lines.len() > 1 && rng.random());
                format!("\"{}{}\"", lines.join(end), if is_ended { end } else { "" })
            }
            Value::List(items) => format!("[{}]", Vec::from_iter(items.iter().map(|item| item.json(rng))).join(comma)),
            Value::Object(fields) => {
                let fields = fields.iter().map(|(name, value)| format!("\"{name}\": {}", value.json(rng)));
                format!("{{{}}}", Vec::from_iter(fields).join(comma))
            }
        }
    }

    fn operand_text(&self, rng: &mut StdRng) -> String {
        let quote = pick(rng, &["", "'", "\""]);
        match self {
            Value::Number(number) => number_text(*number, rng),
            Value::Time(ns) => format!("{quote}{}{quote}", time_text(*ns, &["T"], rng)),
            Value::Lines(lines) => format!("{quote}{}{quote}", lines[0]),
            Value::Null | Value::Boolean(_) | Value::List(_) | Value::Object(_) => self.json(rng),
        }
    }
}

impl Formula {
    fn draw(rng: &mut StdRng, depth: u32) -> Formula {
        let path = (0..pick(rng, &[1, 1, 1, 2])).map(|_| pick(rng, &NAMES)).collect();
        match rng.random_range(0..6) {
            0 if depth > 0 => Formula::And(Box::new([(); 2].map(|()| Formula::draw(rng, depth - 1)))),
            1 | 2 if depth > 0 => Formula::Or(Box::new([(); 2].map(|()| Formula::draw(rng, depth - 1)))),
            3 => Formula::Line(path, rng.random(), pick(rng, &LINES)),
            _ => {
                let operand = Value::operand(rng);
                let count = if matches!(operand, Value::Number(_) | Value::Time(_)) { OPERATORS.len() } else { 3 };
                Formula::Compare(path, pick(rng, &OPERATORS[..count]), operand)
            }
        }
    }

    fn holds(&self, record: &Value) -> bool {
        match self {
            Formula::Compare(path, operator, Value::Null) => {
                let values = record.at(path, false);
                let is_null = values.is_empty() || values.iter().any(|one| matches!(one, (Value::Null, false)));
                is_null != (*operator == "!=")
            }
            Formula::Compare(path, operator, operand) => {
                let mut orders = record.at(path, false).into_iter().filter_map(|(value, _)| value.order(operand));
                match *operator {
                    "!=" => orders.all(Ordering::is_ne),
                    "<" => orders.any(Ordering::is_lt),
                    "<=" => orders.any(Ordering::is_le),
                    ">" => orders.any(Ordering::is_gt),
                    ">=" => orders.any(Ordering::is_ge),
                    _ => orders.any(Ordering::is_eq),
                }
            }
            Formula::Line(path, is_wanted, line) => {
                let has_line = |(value, _): &(&Value, bool)| matches!(value, Value::Lines(all) if all.contains(line));
                record.at(path, false).iter().any(has_line) == *is_wanted
            }
            Formula::And(parts) => parts.iter().all(|part| part.holds(record)),
            Formula::Or(parts) => parts.iter().any(|part| part.holds(record)),
        }
    }

    fn text(&self, rng: &mut StdRng, is_in_and: bool) -> String {
        let [before, after] = [(); 2].map(|()| pick(rng, &["", "", " ", "\t"]));
        let text = match self {
            Formula::Compare(path, operator, operand) => {
                format!("{}{before}{operator}{after}{}", path.join("."), operand.operand_text(rng))
            }
            Formula::Line(path, is_wanted, line) => {
                let (operator, quote) = (if *is_wanted { "=~" } else { "!~" }, pick(rng, &["", "'", "\""]));
                format!("{}{before}{operator}{after}{quote}^{line}${quote}", path.join("."))
            }
            Formula::And(parts) | Formula::Or(parts) => {
                let is_and = matches!(self, Formula::And(_));
                let joint =
                    pick(rng, if is_and { &["&&", "&&", " and ", " AND "] } else { &["||", "||", " or ", " OR "] });
                format!("{}{before}{joint}{after}{}", parts[0].text(rng, is_and), parts[1].text(rng, is_and))
            }
        };
        let needs_parentheses = is_in_and && matches!(self, Formula::Or(_));
        if needs_parentheses || rng.random_bool(0.2) { format!("({after}{text}{before})") } else { text }
    }
}

fn number_text(thousandths: i128, rng: &mut StdRng) -> String {
    let (sign, size) = (if thousandths < 0 { "-" } else { "" }, thousandths.abs());
    match rng.random_range(0..5) {
        0 => format!("{thousandths}e-3"),
        1 => format!("{sign}0.{size:030}E+27"),
        2 | 3 if size % 1_000 == 0 => (thousandths / 1_000).to_string(),
        _ => format!("{sign}{}.{:03}{}", size / 1_000, size % 1_000, pick(rng, &["", "000"])),
    }
}

fn time_text(ns: i64, separators: &[&str], rng: &mut StdRng) -> String {
    let zones = [("Z", 0), ("z", 0), ("", 0), ("-00:00", 0), ("+01:00", 60), ("-08:00", -480), ("+0545", 345)];
    let (zone, minutes) = pick(rng, &zones);
    let seconds = 15 * 86_400 + ns / SECOND_NS + minutes * 60;
    let fraction = format!(".{:09}", ns % SECOND_NS);
    let fraction = if rng.random() { fraction.trim_end_matches(['0', '.']) } else { &fraction };
    let (day, hour, minute) = (seconds / 86_400, seconds / 3_600 % 24, seconds / 60 % 60);
    format!("2026-01-{day}{}{hour:02}:{minute:02}:00{fraction}{zone}", pick(rng, separators))
}

fn pick<T: Copy>(rng: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(rng).unwrap()
}

const SEED_COUNT: u64 = 2_000;
const RECORD_COUNT: u64 = 20;
const SECOND_NS: i64 = 1_000_000_000;
/// They begin as `and` and `or` do.
const NAMES: [&str; 2] = ["android", "order"];
const LINES: [&str; 4] = ["", "warn", "warning", "é"];
const OPERATORS: [&str; 7] = ["==", "=", "!=", "<", "<=", ">", ">="];
