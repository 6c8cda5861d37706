//! Checks a schema's text and builds its [`Model`].

use std::collections::{HashMap, HashSet};

use super::encode::Encoder;
use super::json::without_comments;
use super::logical;
use super::model::{
    Enum, FieldDefault, Fixed, Id, Lookup, Model, Name, Node, Record, RecordField, Union, full_name, split_name,
};
use crate::SchemaSource;
use crate::columns::conversion::Conversion;
use crate::json_budget::JsonBudget;
use crate::json_tree::{Kind, Tree, compact, excerpt, quoted};
use crate::limits::SOURCE_BYTES_MAX;
use crate::scale::Scale;

type Parsed<T> = Result<T, String>;

/// Returns the compact text with the model.
pub(super) fn parse(text: &str, references: &[SchemaSource<'_>]) -> Parsed<(String, Model)> {
    let mut parser = Parser {
        model: Model { nodes: Vec::new(), root: Id(0), imported_count: 0 },
        named: HashMap::new(),
        unnamed: HashMap::new(),
        name_bytes: 0,
        default_steps_left: DEFAULT_STEPS_MIN,
        budget: JsonBudget::new(),
    };
    for source in references {
        let parsed = parser.text(&without_comments(source.text));
        parsed.map_err(|reason| format!("in the reference {}: {reason}", excerpt(source.name)))?;
    }
    parser.model.imported_count = parser.model.nodes.len();
    let text = without_comments(text);
    parser.model.root = parser.text(&text)?;
    parser.model.nodes.shrink_to_fit();
    Ok((compact(&text).into_owned(), parser.model))
}

struct Parser {
    model: Model,
    named: HashMap<String, Id>,
    /// Equal types without a name share a node.
    unnamed: HashMap<Node, Id>,
    /// Of all full names so far. Each repeats its namespace, so they can be far longer than the text.
    name_bytes: usize,
    default_steps_left: usize,
    budget: JsonBudget,
}

/// The state for one text.
#[derive(Default)]
struct Scope<'j> {
    defined: HashSet<Id>,
    /// Record, position of the field, and default. Inner records come first, because outer defaults use theirs.
    defaults: Vec<(Id, usize, &'j Tree<'j>)>,
    /// The field being parsed, as `Record.field`. After an error it is the field at fault.
    field: String,
}

impl Parser {
    fn text(&mut self, text: &str) -> Parsed<Id> {
        self.budget.spend(text)?;
        let tree = Tree::parse(text).map_err(|reason| format!("the schema {reason}"))?;
        let mut scope = Scope::default();
        let root = self.node(&tree, "", &mut scope).map_err(|reason| match scope.field.as_str() {
            "" => reason,
            field => format!("{field}: {reason}"),
        })?;
        self.default_steps_left += text.len() * DEFAULT_STEPS_PER_BYTE;
        for (id, position, value) in scope.defaults {
            self.set_default(id, position, value)?;
        }
        Ok(root)
    }

    fn set_default(&mut self, id: Id, position: usize, value: &Tree<'_>) -> Parsed<()> {
        let Node::Record(record) = &self.model[id] else { return Ok(()) };
        let field = &record.fields[position];
        let mut encoder = Encoder::for_default(&self.model, self.default_steps_left);
        let default = match encoder.value(field.node, value) {
            Ok(()) => FieldDefault::Encoded(encoder.out.as_slice().into()),
            Err(_) if encoder.steps_left > 0 => FieldDefault::Invalid,
            Err(_) => return Err(format!("{}.{}: the default expands too much", record.name.short(), field.name)),
        };
        self.default_steps_left = encoder.steps_left;
        if let Node::Record(record) = &mut self.model.nodes[id.0 as usize] {
            record.fields[position].default = default;
        }
        Ok(())
    }

    fn node<'j>(&mut self, json: &'j Tree<'j>, namespace: &str, scope: &mut Scope<'j>) -> Parsed<Id> {
        let keyword = match &json.kind {
            Kind::String(name) => return self.by_name(name, json, namespace),
            Kind::Array(branches) => return self.union(branches, namespace, scope),
            Kind::Object(_) => json.text_of("type").ok_or("a type that is an object needs a string as its \"type\"")?,
            _ => return Err(format!("a type is a name, an object or an array, not {}", json.describe())),
        };
        let node = match keyword {
            "array" => Node::Array(self.node(required(json, "an array", "items")?, namespace, scope)?),
            "map" => Node::Map(self.node(required(json, "a map", "values")?, namespace, scope)?),
            "record" | "error" | "enum" | "fixed" => return self.definition(keyword, json, namespace, scope),
            name => return self.by_name(name, json, namespace),
        };
        Ok(self.share(node))
    }

    fn by_name(&mut self, name: &str, json: &Tree<'_>, namespace: &str) -> Parsed<Id> {
        if let Some(node) = primitive(name, json) {
            return Ok(self.share(node));
        }
        let full = self.full_name(name, namespace)?;
        // Java also finds a type without a namespace from within one.
        self.named.get(&full).or_else(|| self.named.get(name)).copied().ok_or_else(|| match name {
            "record" | "enum" | "fixed" | "array" | "map" => {
                format!("the type {name} must be an object of its own, such as \"type\": {{\"type\": \"{name}\", ...}}")
            }
            _ => format!("the type {} is unknown; define it before its first use, or add a reference", quoted(&full)),
        })
    }

    fn union<'j>(&mut self, items: &'j [Tree<'j>], namespace: &str, scope: &mut Scope<'j>) -> Parsed<Id> {
        if items.iter().any(|item| item.as_array().is_some()) {
            return Err("a union cannot directly contain a union".to_owned());
        }
        let branches: Box<[Id]> = items.iter().map(|item| self.node(item, namespace, scope)).collect::<Parsed<_>>()?;
        let by_name = Lookup::new(branches.len(), |position| self.model[branches[position]].branch_name())
            .map_err(|name| format!("a union contains {name} twice"))?;
        let null_position = branches.iter().position(|&branch| self.model[branch] == Node::Null);
        Ok(self.share(Node::Union(Box::new(Union { branches, by_name, null_position }))))
    }

    /// Several texts may define one name, if they agree on its encoding. The last definition holds.
    fn definition<'j>(&mut self, keyword: &str, json: &'j Tree<'j>, outer: &str, scope: &mut Scope<'j>) -> Parsed<Id> {
        let name = self.name(json, outer)?;
        let full = name.full.to_string();
        let earlier = self.named.get(&full).copied();
        // The fields of a record can name it, so it needs a node before them.
        let id = earlier.unwrap_or_else(|| {
            let record = Record { name: name.clone(), fields: Box::default(), by_name: Lookup::default() };
            self.push(Node::Record(Box::new(record)))
        });
        if !scope.defined.insert(id) {
            return Err(format!("the type {full} is defined twice; use only its name the second time"));
        }
        self.named.insert(full.clone(), id);
        let node = match keyword {
            "enum" => enumeration(name, json)?,
            "fixed" => fixed(name, json)?,
            _ => self.record(id, name, json, scope)?,
        };
        if earlier.is_some() && !is_encoded_alike(&self.model[id], &node) {
            return Err(format!("the type {full} has a different definition in a reference"));
        }
        self.model.nodes[id.0 as usize] = node;
        Ok(id)
    }

    fn name(&mut self, json: &Tree<'_>, outer: &str) -> Parsed<Name> {
        let name = json.text_of("name").ok_or("a record, enum or fixed needs a string as its \"name\"")?;
        let full = self.full_name(name, json.text_of("namespace").unwrap_or(outer))?;
        let (namespace, short) = split_name(&full);
        check_name("name", short)?;
        // Java before 1.12 did not check namespaces, and connectors put topic names with hyphens there.
        let is_allowed = |letter: char| letter.is_alphanumeric() || "_-.$".contains(letter);
        if !namespace.chars().all(is_allowed) {
            return Err(format!("the namespace {} may contain only names and dots", quoted(namespace)));
        }
        if primitive(&full, &Tree::NULL).is_some() {
            return Err(format!("{full} is a primitive type, so it cannot be the name of another"));
        }
        let aliases = strings(json, "aliases")?.into_iter().map(|alias| Ok(self.full_name(&alias, namespace)?.into()));
        Ok(Name { aliases: aliases.collect::<Parsed<_>>()?, full: full.into() })
    }

    fn record<'j>(&mut self, id: Id, name: Name, json: &'j Tree<'j>, scope: &mut Scope<'j>) -> Parsed<Node> {
        let (namespace, short) = split_name(&name.full);
        let items = json.member("fields").and_then(Tree::as_array);
        let items = items.ok_or_else(|| format!("the record {short} needs an array as its \"fields\""))?;
        let outer_field = std::mem::take(&mut scope.field);
        let mut fields = Vec::with_capacity(items.len());
        for item in items {
            short.clone_into(&mut scope.field);
            let field_name = item.text_of("name").ok_or("a field must be an object with a string as its \"name\"")?;
            check_name("field name", field_name)?;
            scope.field.extend([".", field_name]);
            let is_order = |order: &str| ORDERS.iter().any(|known| known.eq_ignore_ascii_case(order));
            if item.member("order").is_some_and(|order| !order.as_str().is_some_and(is_order)) {
                return Err("\"order\" must be ascending, descending or ignore".to_owned());
            }
            let kind = required(item, "a field", "type")?;
            let node = self.node(kind, namespace, scope)?;
            let aliases = strings(item, "aliases")?;
            fields.push(RecordField {
                name: field_name.into(),
                aliases,
                node,
                default: FieldDefault::Absent,
                conversion: logical::of_connect(kind, |name, _| Conversion::of_connect(name)),
                connect_scale: logical::of_connect(kind, Scale::of_connect),
            });
        }
        scope.field = outer_field;
        let by_name = Lookup::new(fields.len(), |position| &fields[position].name)
            .map_err(|field| format!("the record {short} has two fields named {field}"))?;
        let defaults = items.iter().enumerate();
        scope.defaults.extend(defaults.filter_map(|(at, item)| Some((id, at, item.get("default")?))));
        Ok(Node::Record(Box::new(Record { name, fields: fields.into(), by_name })))
    }

    fn full_name(&mut self, name: &str, namespace: &str) -> Parsed<String> {
        let full = full_name(name, namespace);
        check_length(&full)?;
        self.name_bytes += full.len();
        if self.name_bytes > NAMES_BYTES_MAX {
            return Err(format!("the full names of the types exceed {NAMES_BYTES_MAX} bytes; use shorter namespaces"));
        }
        Ok(full)
    }

    fn share(&mut self, node: Node) -> Id {
        if let Some(&id) = self.unnamed.get(&node) {
            return id;
        }
        let id = self.push(node.clone());
        self.unnamed.insert(node, id);
        id
    }

    fn push(&mut self, node: Node) -> Id {
        let id = Id(u32::try_from(self.model.nodes.len()).expect("each node takes a byte of the limited text"));
        self.model.nodes.push(node);
        id
    }
}

/// `json` supplies the logical type.
pub(super) fn primitive(name: &str, json: &Tree<'_>) -> Option<Node> {
    Some(match name {
        "null" => Node::Null,
        "boolean" => Node::Boolean,
        "int" => Node::Int(logical::of_int(json)),
        "long" => Node::Long(logical::of_long(json)),
        "float" => Node::Float,
        "double" => Node::Double,
        "bytes" => Node::Bytes(logical::of_bytes(json, None)),
        "string" => Node::String,
        _ => return None,
    })
}

fn enumeration(name: Name, json: &Tree<'_>) -> Parsed<Node> {
    required(json, "an enum", "symbols")?;
    let symbols = strings(json, "symbols")?;
    symbols.iter().try_for_each(|symbol| check_name("symbol", symbol))?;
    let by_name = Lookup::new(symbols.len(), |position| &symbols[position])
        .map_err(|symbol| format!("the enum {} has the symbol {symbol} twice", name.short()))?;
    let default = json.text_of("default");
    let enumeration = Enum { name, symbols, by_name, has_default: default.is_some() };
    if default.is_some_and(|symbol| enumeration.position(symbol).is_none()) {
        return Err(format!("the default of the enum {} is not one of its symbols", enumeration.name.short()));
    }
    Ok(Node::Enum(Box::new(enumeration)))
}

fn fixed(name: Name, json: &Tree<'_>) -> Parsed<Node> {
    let size = logical::count_of(json, "size").map(|size| size as usize);
    let size = size.ok_or_else(|| format!("the fixed {} needs a number of bytes as its \"size\"", name.short()))?;
    Ok(Node::Fixed(Box::new(Fixed { name, size, content: logical::of_bytes(json, Some(size)) })))
}

fn is_encoded_alike(one: &Node, other: &Node) -> bool {
    match (one, other) {
        (Node::Record(one), Node::Record(other)) => {
            let others = other.fields.iter().map(|field| (&field.name, field.node));
            one.fields.iter().map(|field| (&field.name, field.node)).eq(others)
        }
        (Node::Enum(one), Node::Enum(other)) => one.symbols == other.symbols,
        (Node::Fixed(one), Node::Fixed(other)) => (one.size, one.content) == (other.size, other.content),
        _ => false,
    }
}

fn required<'j>(json: &'j Tree<'j>, what: &str, key: &str) -> Parsed<&'j Tree<'j>> {
    json.member(key).ok_or_else(|| format!("{what} needs \"{key}\""))
}

/// Empty if the key is absent.
fn strings(json: &Tree<'_>, key: &str) -> Parsed<Box<[Box<str>]>> {
    let Some(value) = json.member(key) else { return Ok(Box::default()) };
    let strings = value.as_array().and_then(|items| items.iter().map(|item| item.as_str().map(Box::from)).collect());
    let strings: Box<[Box<str>]> = strings.ok_or_else(|| format!("\"{key}\" must be an array of strings"))?;
    strings.iter().try_for_each(|text| check_length(text))?;
    Ok(strings)
}

/// Like Java, this allows letters outside ASCII. A valid name needs no escapes in JSON.
fn check_name(what: &str, name: &str) -> Parsed<()> {
    check_length(name)?;
    if name.starts_with(|first: char| first.is_alphabetic() || first == '_')
        && name.chars().all(|letter| letter.is_alphanumeric() || letter == '_')
    {
        return Ok(());
    }
    Err(format!("the {what} {} must start with a letter or _, and contain only letters, digits and _", quoted(name)))
}

fn check_length(name: &str) -> Parsed<()> {
    if name.len() > NAME_BYTES_MAX {
        return Err(format!("the name {} is longer than {NAME_BYTES_MAX} bytes", quoted(&excerpt(name))));
    }
    Ok(())
}

const ORDERS: [&str; 3] = ["ascending", "descending", "ignore"];
const NAME_BYTES_MAX: usize = 1_000;
const NAMES_BYTES_MAX: usize = 2 * SOURCE_BYTES_MAX;
/// A record's default takes in the defaults of its fields, so defaults can grow exponentially.
const DEFAULT_STEPS_MIN: usize = 100_000;
const DEFAULT_STEPS_PER_BYTE: usize = 4;
