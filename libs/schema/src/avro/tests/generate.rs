//! Seeded schemas, changes to them, and their values.

use apache_avro::types::Value as Datum;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

/// Named types refer to each other by position, so any change leaves the schema valid.
#[derive(Clone)]
pub(super) struct Sketch {
    root: Kind,
    named: Vec<Named>,
}

#[derive(Clone)]
enum Kind {
    Primitive(&'static str),
    Array(Box<Kind>),
    Map(Box<Kind>),
    Union(Vec<Kind>),
    Named(usize),
}

#[derive(Clone)]
struct Named {
    name: String,
    aliases: Vec<String>,
    body: Body,
}

#[derive(Clone)]
enum Body {
    Record(Vec<Member>),
    Enum { symbols: Vec<String>, has_default: bool },
    Fixed(usize),
}

#[derive(Clone)]
struct Member {
    name: String,
    aliases: Vec<String>,
    kind: Kind,
    has_default: bool,
}

pub(super) struct Generator {
    random: StdRng,
    named_count: usize,
    serial: usize,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Generator {
        let mut random = StdRng::seed_from_u64(seed);
        Generator { named_count: random.random_range(1..7), random, serial: 0 }
    }

    /// A reader and a writer, of which one is the other with a few changes.
    pub(super) fn pair(&mut self) -> [Sketch; 2] {
        let original = self.sketch();
        let mut changed = original.clone();
        for _ in 0..self.random.random_range(1..4) {
            let before = changed.text();
            while changed.text() == before {
                self.change(&mut changed);
            }
        }
        if self.random.random() { [original, changed] } else { [changed, original] }
    }

    pub(super) fn sketch(&mut self) -> Sketch {
        let mut named: Vec<Named> = Vec::new();
        for position in 0..self.named_count {
            let body = self.body(position == 0);
            named.push(Named { name: self.type_name(&named), aliases: Vec::new(), body });
        }
        Sketch { root: if self.random.random_bool(0.8) { Kind::Named(0) } else { self.kind(0) }, named }
    }

    fn body(&mut self, is_record: bool) -> Body {
        let count = self.random.random_range(1..5);
        match if is_record { 0 } else { self.random.random_range(0..5) } {
            0..3 => Body::Record((0..count).map(|_| self.member()).collect()),
            3 => Body::Enum { symbols: (0..count).map(|_| self.word()).collect(), has_default: self.random.random() },
            _ => Body::Fixed(count),
        }
    }

    fn member(&mut self) -> Member {
        Member { name: self.word(), aliases: Vec::new(), kind: self.kind(0), has_default: self.random.random() }
    }

    fn kind(&mut self, depth: usize) -> Kind {
        match self.random.random_range(0..if depth < 3 { 12 } else { 7 }) {
            0..4 => Kind::Primitive(PRIMITIVES.choose(&mut self.random).unwrap()),
            4..7 => Kind::Named(self.random.random_range(0..self.named_count)),
            7 => Kind::Array(Box::new(self.kind(depth + 1))),
            8 => Kind::Map(Box::new(self.kind(depth + 1))),
            9 => Kind::Union(vec![Kind::Primitive("null"), self.kind(depth + 1)]),
            _ => Kind::Union((0..self.random.random_range(1..5)).map(|_| self.kind(depth + 1)).collect()),
        }
    }

    /// Few short names, so that types in different namespaces share them.
    fn type_name(&mut self, named: &[Named]) -> String {
        loop {
            let namespace = ["a", "b", "a.b"].choose(&mut self.random).unwrap();
            let name = format!("{namespace}.T{}", self.random.random_range(0..6));
            if named.iter().all(|other| other.name != name) {
                return name;
            }
        }
    }

    fn word(&mut self) -> String {
        self.serial += 1;
        format!("w{}", self.serial)
    }

    fn change(&mut self, sketch: &mut Sketch) {
        let new_name = self.type_name(&sketch.named);
        let named = &mut sketch.named[self.random.random_range(0..self.named_count)];
        match (self.random.random_range(0..20), &mut named.body) {
            (0, _) => self.change_kind(&mut sketch.root),
            (1, _) => named.name = new_name,
            (2, _) => named.aliases.push(std::mem::replace(&mut named.name, new_name)),
            (3, body) => *body = self.body(false),
            (4..7, Body::Record(members)) => members.push(self.member()),
            (7..9, Body::Record(members)) => _ = members.pop(),
            (9, Body::Record(members)) => members.shuffle(&mut self.random),
            (choice, Body::Record(members)) if !members.is_empty() => {
                let position = self.random.random_range(0..members.len());
                let member = &mut members[position];
                match choice {
                    10 => member.name = self.word(),
                    11 | 12 => member.aliases.push(std::mem::replace(&mut member.name, self.word())),
                    13 => member.has_default ^= true,
                    _ => self.change_kind(&mut member.kind),
                }
            }
            (_, Body::Record(_)) => {}
            (4..10, Body::Enum { symbols, .. }) => symbols.insert(0, self.word()),
            (10..16, Body::Enum { symbols, .. }) => symbols.truncate((symbols.len() - 1).max(1)),
            (_, Body::Enum { has_default, .. }) => *has_default ^= true,
            (_, Body::Fixed(size)) => *size = self.random.random_range(1..5),
        }
    }

    fn change_kind(&mut self, kind: &mut Kind) {
        match (self.random.random_range(0..10), &mut *kind) {
            (0, _) => *kind = self.kind(1),
            (1 | 2, _) => *kind = Kind::Union(vec![self.kind(2), kind.clone()]),
            (_, Kind::Primitive(name)) => *name = PRIMITIVES.choose(&mut self.random).unwrap(),
            (_, Kind::Array(inner) | Kind::Map(inner)) => self.change_kind(inner),
            (_, Kind::Named(position)) => *position = self.random.random_range(0..self.named_count),
            (3 | 4, Kind::Union(branches)) => branches.push(self.kind(2)),
            (5, Kind::Union(branches)) => branches.shuffle(&mut self.random),
            (6, Kind::Union(branches)) => *kind = branches[0].clone(),
            (_, Kind::Union(branches)) => self.change_kind(branches.last_mut().unwrap()),
        }
    }

    /// `None` if the value grew too deep, as that of a record that contains itself does.
    pub(super) fn datum(&mut self, sketch: &Sketch) -> Option<Datum> {
        self.datum_of(sketch, &sketch.root, 0)
    }

    fn datum_of(&mut self, sketch: &Sketch, kind: &Kind, depth: usize) -> Option<Datum> {
        let count = if depth < 4 { self.random.random_range(0..3) } else { 0 };
        let long = self.random.random::<i64>() >> self.random.random_range(0..64);
        Some(match kind {
            _ if depth > 10 => return None,
            Kind::Primitive("null") => Datum::Null,
            Kind::Primitive("boolean") => Datum::Boolean(long < 0),
            Kind::Primitive("int") => Datum::Int(long as i32),
            Kind::Primitive("long") => Datum::Long(long),
            Kind::Primitive("float") => Datum::Float(f32::from_bits(self.random.random()).max(f32::MIN)),
            Kind::Primitive("double") => Datum::Double(f64::from_bits(self.random.random()).max(f64::MIN)),
            Kind::Primitive("bytes") => Datum::Bytes(long.to_le_bytes()[..count * 2].to_vec()),
            Kind::Primitive(_) => Datum::String(format!("\"é\n{long}\\").repeat(count)),
            Kind::Array(item) => {
                Datum::Array((0..count).map(|_| self.datum_of(sketch, item, depth + 1)).collect::<Option<_>>()?)
            }
            Kind::Map(item) => {
                let entries = (0..count).map(|_| Some((self.word(), self.datum_of(sketch, item, depth + 1)?)));
                Datum::Map(entries.collect::<Option<_>>()?)
            }
            Kind::Union(branches) => {
                let branches = distinct(branches);
                let position = self.random.random_range(0..branches.len());
                Datum::Union(position as u32, Box::new(self.datum_of(sketch, branches[position], depth)?))
            }
            Kind::Named(position) => match &sketch.named[*position].body {
                Body::Record(members) => {
                    let field =
                        |member: &Member| Some((member.name.clone(), self.datum_of(sketch, &member.kind, depth + 1)?));
                    Datum::Record(members.iter().map(field).collect::<Option<_>>()?)
                }
                Body::Enum { symbols, .. } => {
                    let position = self.random.random_range(0..symbols.len());
                    Datum::Enum(position as u32, symbols[position].clone())
                }
                Body::Fixed(size) => Datum::Fixed(*size, long.to_le_bytes()[..*size].to_vec()),
            },
        })
    }
}

impl Sketch {
    pub(super) fn text(&self) -> String {
        self.print(&self.root, &mut Vec::new()).to_string()
    }

    fn print(&self, kind: &Kind, defined: &mut Vec<usize>) -> Value {
        let position = match kind {
            Kind::Primitive(name) => return json!(name),
            Kind::Array(item) => return json!({"type": "array", "items": self.print(item, defined)}),
            Kind::Map(item) => return json!({"type": "map", "values": self.print(item, defined)}),
            Kind::Union(branches) => return distinct(branches).iter().map(|kind| self.print(kind, defined)).collect(),
            Kind::Named(position) if defined.contains(position) => return json!(self.named[*position].name),
            Kind::Named(position) => *position,
        };
        defined.push(position);
        let Named { name, aliases, body } = &self.named[position];
        let mut printed = json!({"name": name, "aliases": aliases});
        match body {
            Body::Record(members) => {
                let fields = members.iter().map(|Member { name, aliases, kind, has_default }| {
                    let mut field = json!({"name": name, "aliases": aliases, "type": self.print(kind, defined)});
                    if let Some(default) = self.default(kind).filter(|_| *has_default) {
                        field["default"] = default;
                    }
                    field
                });
                (printed["type"], printed["fields"]) = (json!("record"), fields.collect());
            }
            Body::Enum { symbols, has_default } => {
                (printed["type"], printed["symbols"]) = (json!("enum"), json!(symbols));
                if *has_default {
                    printed["default"] = json!(symbols[0]);
                }
            }
            Body::Fixed(size) => (printed["type"], printed["size"]) = (json!("fixed"), json!(size)),
        }
        printed
    }

    /// Records get none, because apache-avro refuses the default of a record that it has not finished.
    fn default(&self, kind: &Kind) -> Option<Value> {
        Some(match kind {
            Kind::Primitive("null") => Value::Null,
            Kind::Primitive("boolean") => json!(true),
            Kind::Primitive("bytes" | "string") => json!("x"),
            Kind::Primitive(_) => json!(1),
            Kind::Array(_) => json!([]),
            Kind::Map(_) => json!({}),
            Kind::Union(branches) => return self.default(&branches[0]),
            Kind::Named(position) => match &self.named[*position].body {
                Body::Record(_) => return None,
                Body::Enum { symbols, .. } => json!(symbols[0]),
                Body::Fixed(size) => json!("x".repeat(*size)),
            },
        })
    }
}

/// Flattens nested unions, and keeps the first branch of each kind.
fn distinct(branches: &[Kind]) -> Vec<&Kind> {
    let flat =
        branches.iter().flat_map(|kind| if let Kind::Union(inner) = kind { distinct(inner) } else { vec![kind] });
    let mut kept: Vec<&Kind> = Vec::new();
    for kind in flat {
        let is_alike = |other: &&Kind| match (kind, other) {
            (Kind::Primitive(one), Kind::Primitive(other)) => one == other,
            (Kind::Named(one), Kind::Named(other)) => one == other,
            _ => std::mem::discriminant(kind) == std::mem::discriminant(*other),
        };
        if !kept.iter().any(is_alike) {
            kept.push(kind);
        }
    }
    kept
}

const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
