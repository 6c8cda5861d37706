//! Seeded schemas and documents. The judge is boon on the unchanged text of each schema.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Map, Value, json};

use super::{DRAFT_2020, parse};

const NAMES: [&str; 3] = ["a", "b", "xa"];

struct Generator {
    random: StdRng,
    is_2020: bool,
}

impl Generator {
    fn below(&mut self, limit: usize) -> usize {
        self.random.random_range(0..limit)
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    fn names(&mut self) -> Vec<&'static str> {
        NAMES.into_iter().filter(|_| self.below(5) < 2).collect()
    }

    fn document(&mut self, levels: usize) -> Value {
        match self.below(if levels == 0 { 3 } else { 7 }) {
            0 => self.pick(&[json!(null), json!(true), json!(false), json!(0.5), json!(1.5)]),
            1 => json!(self.below(5) as i64 - 1),
            2 => json!(self.pick(&["", "a", "b", "xa", "abc"])),
            3 | 4 => (0..self.below(4)).map(|_| self.document(levels - 1)).collect(),
            _ => self.names().into_iter().map(|name| (name, self.document(levels - 1))).collect(),
        }
    }

    /// A subschema for a part of the value, where a recursion is allowed.
    fn part(&mut self, levels: usize) -> Value {
        if self.below(8) == 0 { json!({"$ref": "#"}) } else { self.schema(levels) }
    }

    fn schema(&mut self, levels: usize) -> Value {
        if self.below(8) == 0 {
            return json!(self.below(3) == 0);
        }
        let topic = self.below(if levels == 0 { 2 } else { 6 });
        let mut schema: Map<_, _> = (0..self.below(4)).map(|_| self.keyword(topic, levels)).collect();
        if self.below(2) == 0 && topic < 5 {
            schema.insert("type".into(), json!(["integer", "string", "array", "object", "object"][topic]));
        }
        schema.into()
    }

    fn keyword(&mut self, topic: usize, levels: usize) -> (String, Value) {
        let keywords: &[&str] = match topic {
            0 => &["type", "enum", "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"],
            1 => &["type", "const", "enum", "minLength", "maxLength", "pattern"],
            2 => &["items", "tuple", "rest", "minItems", "maxItems", "uniqueItems", "contains", "maxContains"],
            3 => &["properties", "required", "additionalProperties", "patternProperties", "properties"],
            4 => &["properties", "dependencies", "propertyNames", "minProperties", "maxProperties", "unevaluated"],
            _ => &["allOf", "anyOf", "anyOf", "oneOf", "oneOf", "not", "if", "then", "else", "unevaluated"],
        };
        let keyword = match (self.pick(keywords), self.is_2020) {
            ("tuple", true) => "prefixItems",
            ("rest", true) => "items",
            ("rest", false) => "additionalItems",
            ("unevaluated", _) => self.pick(&["unevaluatedProperties", "unevaluatedProperties", "unevaluatedItems"]),
            (keyword, _) => keyword,
        };
        (if keyword == "tuple" { "items" } else { keyword }.to_owned(), self.value(keyword, levels.saturating_sub(1)))
    }

    fn value(&mut self, keyword: &str, levels: usize) -> Value {
        match keyword {
            "type" => {
                let types = ["null", "boolean", "integer", "number", "string", "array", "object"];
                let kept = self.below(7);
                (0..7).filter(|index| *index == kept || self.below(4) == 0).map(|index| types[index]).collect()
            }
            "enum" => {
                let mut values: Vec<_> = (0..=self.below(3)).map(|_| self.document(0)).collect();
                values.sort_by_key(Value::to_string);
                values.dedup();
                values.into()
            }
            "const" => self.document(1),
            "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" => json!(self.below(6) as f64 / 2.0),
            "multipleOf" => json!(1 + self.below(3)),
            "pattern" => json!(self.pick(&["^a", "^x", "a$"])),
            "uniqueItems" => json!(true),
            "required" => json!(self.names()),
            "properties" => self.names().into_iter().map(|name| (name, self.part(levels))).collect(),
            "patternProperties" => (0..2).map(|_| (self.pick(&["^a", "^x", "a$"]), self.part(levels))).collect(),
            "dependencies" => {
                let value = if self.below(2) == 0 { json!(self.names()) } else { self.schema(levels) };
                json!({ self.pick(&NAMES): value })
            }
            "tuple" | "prefixItems" => (0..=self.below(2)).map(|_| self.part(levels)).collect(),
            "allOf" | "anyOf" | "oneOf" => (0..=self.below(3)).map(|_| self.schema(levels)).collect(),
            "not" | "if" | "then" | "else" | "propertyNames" => self.schema(levels),
            _ if keyword.starts_with("min") || keyword.starts_with("max") => json!(self.below(3)),
            _ if self.below(3) == 0 => json!(false),
            _ => self.part(levels),
        }
    }

    /// Removes, replaces or adds one keyword, at any level.
    fn mutate(&mut self, schema: &mut Value) {
        let Some(keywords) = schema.as_object_mut().filter(|keywords| !keywords.is_empty()) else {
            *schema = self.schema(1);
            return;
        };
        let keyword = self.pick(&Vec::from_iter(keywords.keys().cloned()));
        if keyword == "$ref" {
            *schema = self.schema(1);
            return;
        }
        let mut children: Vec<&mut Value> = match (keyword.as_str(), &mut keywords[&keyword]) {
            ("const" | "enum" | "required" | "type" | "dependencies", _) => Vec::new(),
            ("properties" | "patternProperties", Value::Object(named)) => named.values_mut().collect(),
            (_, Value::Array(items)) => items.iter_mut().collect(),
            (_, child) => Vec::from_iter(child.is_object().then_some(child)),
        };
        if !children.is_empty() && self.below(3) > 0 {
            let index = self.below(children.len());
            return self.mutate(children.swap_remove(index));
        }
        match self.below(4) {
            0 => _ = keywords.remove(&keyword),
            1 => {
                let topic = self.below(6);
                keywords.extend([self.keyword(topic, 1)]);
            }
            _ => keywords[&keyword] = self.value(&keyword, 1),
        }
    }
}

/// Whether each document is valid.
fn judge(schema: &Value, documents: &[Value]) -> Vec<bool> {
    let (mut compiler, mut schemas) = (boon::Compiler::new(), boon::Schemas::new());
    compiler.use_loader(Box::new(boon::SchemeUrlLoader::new()));
    compiler.set_default_draft(boon::Draft::V7);
    compiler.add_resource("https://schema.invalid/", schema.clone()).unwrap();
    let index = compiler.compile("https://schema.invalid/", &mut schemas).unwrap();
    documents.iter().map(|document| schemas.validate(document, index).is_ok()).collect()
}

/// `JSON_SCHEMA_SCALE=100` runs a hundred times as many seeds.
#[test]
fn a_compatible_reader_accepts_every_document_of_the_writer() {
    let seeds = std::env::var("JSON_SCHEMA_SCALE").map_or(1, |scale| scale.parse().unwrap()) * 120;
    let (mut compatible, mut refuted, mut unproved) = (0, 0, 0);
    for seed in 0..seeds {
        let mut generator = Generator { random: StdRng::seed_from_u64(seed), is_2020: seed % 2 == 0 };
        let documents: Vec<Value> = (0..150).map(|_| generator.document(2)).collect();
        let topic = 2 + generator.below(4);
        let mut versions = vec![(0..3).map(|_| generator.keyword(topic, 2)).collect::<Value>()];
        for _ in 0..5 {
            let mut next = generator.pick(&versions);
            generator.mutate(&mut next);
            versions.push(next);
        }
        for version in versions.iter_mut().filter(|version| generator.is_2020 && version.is_object()) {
            version["$schema"] = DRAFT_2020.into();
        }
        let judged: Vec<_> = versions.iter().map(|text| (text, parse(text), judge(text, &documents))).collect();
        let (text, last, valid) = &judged[5];
        for (document, is_valid) in documents.iter().zip(valid).take(50) {
            assert_eq!(last.encode(&document.to_string()).is_ok(), *is_valid, "seed {seed}: {document} under {text}");
        }
        for (written, writer, valid) in &judged {
            for document in documents.iter().zip(valid).take(20).filter(|(_, valid)| **valid).map(|(one, _)| one) {
                // Without a type, the top level is taken for an object.
                let fits = writer.to_value(document.to_string().as_bytes()).is_ok();
                assert!(fits || !document.is_object(), "seed {seed}: {document} has no value under {written}");
            }
            for (read, reader, accepted) in &judged {
                let refused = (0..documents.len()).find(|index| valid[*index] && !accepted[*index]);
                match (reader.incompatibilities(writer).is_empty(), refused) {
                    (true, Some(index)) => panic!("seed {seed}: {read} refuses {} of {written}", documents[index]),
                    (true, None) => compatible += usize::from(read != written),
                    (false, Some(_)) => refuted += 1,
                    (false, None) if read == written => panic!("seed {seed}: {read} cannot read itself"),
                    (false, None) => unproved += 1,
                }
            }
        }
    }
    let all = compatible + refuted + unproved;
    println!("{compatible} compatible, {refuted} refuted, {unproved} incompatible without a refuting document");
    assert!(compatible > all / 4 && refuted > all / 4 && unproved < all / 5);
}
