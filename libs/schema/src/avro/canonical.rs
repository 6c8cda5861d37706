//! Prints a schema in one form, whichever library wrote its text.
//!
//! Names are full, keys have a fixed order, and attributes that only state their default are left out. Unlike the
//! specification's Parsing Canonical Form, this keeps docs, defaults, aliases and all other properties.
//!
//! Registries store a digest of this form. A change here gives known schemas new ids.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::model::{Model, full_name, split_name};
use super::parse::primitive;
use crate::decimal::Decimal;
use crate::json_tree::{Kind, Tree, quoted};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Numbers {
    AsWritten,
    /// Java prints `1.0` where JavaScript prints `1`.
    ByValue,
}

/// `text` is the text from which `model` was parsed.
pub(super) fn print(text: &str, model: &Model, numbers: Numbers) -> String {
    let tree = Tree::parse(text).expect("the text was parsed before");
    let imported = model.nodes[..model.imported_count].iter().filter_map(|node| node.name());
    Printer { defined: imported.map(|name| name.full.to_string()).collect(), numbers }.node(&tree, "")
}

struct Printer {
    defined: HashSet<String>,
    numbers: Numbers,
}

/// Printed values by their keys.
type Members<'j> = BTreeMap<&'j str, String>;

impl Printer {
    fn node(&mut self, json: &Tree<'_>, namespace: &str) -> String {
        if let Kind::Array(branches) = &json.kind {
            return array(branches.iter().map(|branch| self.node(branch, namespace)));
        }
        let keyword = json.as_str().or(json.text_of("type")).unwrap_or_default();
        let mut members = Members::new();
        match keyword {
            "record" | "error" | "enum" | "fixed" if json.as_str().is_none() => {
                return self.definition(keyword, json, namespace);
            }
            "array" | "map" if json.as_str().is_none() => {
                let key = if keyword == "array" { "items" } else { "values" };
                members.extend(json.member(key).map(|inner| (key, self.node(inner, namespace))));
            }
            name => _ = members.insert("type", quoted(&self.reference(name, namespace))),
        }
        self.add_properties(json, &mut members);
        if members.len() == 1 { members.remove("type").unwrap_or_default() } else { object(members) }
    }

    fn reference(&self, name: &str, namespace: &str) -> String {
        if primitive(name, &Tree::NULL).is_some() {
            return name.to_owned();
        }
        let full = Some(full_name(name, namespace)).filter(|full| self.defined.contains(full));
        let full = full.unwrap_or_else(|| name.to_owned());
        // Without the dot, a type outside all namespaces would be taken for the one in this namespace.
        let local = full_name(&full, namespace);
        let is_keyword = ["record", "error", "enum", "fixed", "array", "map"].contains(&full.as_str());
        if is_keyword || (local != full && self.defined.contains(&local)) { format!(".{full}") } else { full }
    }

    fn definition(&mut self, keyword: &str, json: &Tree<'_>, outer: &str) -> String {
        let full = full_name(json.text_of("name").unwrap_or_default(), json.text_of("namespace").unwrap_or(outer));
        let (namespace, _) = split_name(&full);
        self.defined.insert(full.clone());
        let mut members = Members::from([("name", quoted(&full))]);
        members.insert("namespace", if namespace.is_empty() && !outer.is_empty() { quoted("") } else { OMITTED });
        let printed_aliases = aliases(json, |alias| match full_name(alias, namespace) {
            alias if !alias.contains('.') && !namespace.is_empty() => format!(".{alias}"),
            alias => alias,
        });
        members.insert("aliases", printed_aliases);
        if let ("record" | "error", Some(fields)) = (keyword, json.member("fields").and_then(Tree::as_array)) {
            members.insert("fields", array(fields.iter().map(|field| self.field(field, namespace))));
        }
        if keyword == "enum" && json.member("default").is_none() {
            members.insert("default", OMITTED);
        }
        self.add_properties(json, &mut members);
        object(members)
    }

    fn field(&mut self, json: &Tree<'_>, namespace: &str) -> String {
        let mut members = Members::from([("aliases", aliases(json, str::to_owned))]);
        members.extend(json.member("type").map(|inner| ("type", self.node(inner, namespace))));
        let order = json.text_of("order").map(str::to_ascii_lowercase).filter(|order| order != "ascending");
        members.insert("order", order.map_or(OMITTED, |order| quoted(&order)));
        self.add_properties(json, &mut members);
        object(members)
    }

    /// Adds the members of `json` that `members` lacks, and drops those that say nothing.
    fn add_properties<'j>(&self, json: &'j Tree<'_>, members: &mut Members<'j>) {
        let Kind::Object(properties) = &json.kind else { return };
        let is_decimal = json.text_of("logicalType") == Some("decimal");
        for (key, value) in properties.iter().rev() {
            members.entry(key).or_insert_with(|| match (key.as_ref(), &value.kind) {
                ("doc", Kind::Null) | ("__fastavro_parsed" | "__named_schemas", _) => OMITTED,
                ("doc", Kind::String(doc)) if doc.is_empty() => OMITTED,
                ("scale", Kind::Number) if is_decimal && value.text == "0" => OMITTED,
                _ => self.value(value),
            });
        }
        members.retain(|_, printed| *printed != OMITTED);
    }

    fn value(&self, json: &Tree<'_>) -> String {
        match &json.kind {
            Kind::Null => "null".to_owned(),
            Kind::Bool(value) => value.to_string(),
            Kind::Number => match Decimal::parse(json.text) {
                Some(number) if self.numbers == Numbers::ByValue => number.into_canonical(),
                _ => json.text.to_owned(),
            },
            Kind::String(text) => quoted(text),
            Kind::Array(items) => array(items.iter().map(|item| self.value(item))),
            Kind::Object(properties) => {
                let mut members = Members::new();
                members.extend(properties.iter().map(|(key, value)| (key.as_ref(), self.value(value))));
                object(members)
            }
        }
    }
}

fn aliases(json: &Tree<'_>, expand: impl Fn(&str) -> String) -> String {
    let written = json.member("aliases").and_then(Tree::as_array).unwrap_or_default();
    let sorted: BTreeSet<String> = written.iter().filter_map(Tree::as_str).map(expand).collect();
    if sorted.is_empty() { OMITTED } else { array(sorted.iter().map(|alias| quoted(alias))) }
}

fn array(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", items.collect::<Vec<_>>().join(","))
}

fn object(mut members: Members<'_>) -> String {
    let first: Vec<_> = FIRST_KEYS.iter().filter_map(|key| members.remove_entry(key)).collect();
    let printed = first.into_iter().chain(members).map(|(key, value)| format!("{}:{value}", quoted(key)));
    format!("{{{}}}", printed.collect::<Vec<_>>().join(","))
}

/// The other keys follow in the order of their bytes.
const FIRST_KEYS: [&str; 3] = ["name", "namespace", "type"];
/// No JSON value prints as this.
const OMITTED: String = String::new();
