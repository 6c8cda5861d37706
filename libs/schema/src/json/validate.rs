//! Validation with boon.
//!
//! boon has no limits on time, memory or stack, and it can read files. So it never sees a user's schema: it compiles
//! one document that is written from the [`Graph`], and it gets a value only after the work for it has been counted.

use boon::{Compiler, Draft, ErrorKind, InstanceToken, SchemaIndex, Schemas, SchemeUrlLoader, ValidationError};
use serde_json::{Map, Value, json};

use super::build::{bound_keyword, count_keywords};
use super::graph::{ARRAY, Assertion, Budget, Graph, NodeId, Properties, Rule, type_names};
use super::number::Number;
use crate::json_tree::{Kind, Tree, excerpt};

const LOCATION: &str = "https://schema.invalid/graph";
/// Subschemas and their uses. boon's compile time is quadratic in the number that it compiles at once.
const SIZE_MAX: usize = 30_000;
const PARTS_AT_ONCE_MAX: usize = 100;
/// Subschemas that are being evaluated at one time.
const NESTING_MAX: usize = 1_000;
/// Deeper evaluations get a thread with a stack of their own.
const NESTING_ON_CALLERS_STACK: usize = 24;
const STACK_BYTES_PER_LEVEL: usize = 64 << 10;

pub(super) struct Validator {
    schemas: Schemas,
    /// By node.
    indexes: Vec<SchemaIndex>,
}

pub(super) struct Verdict {
    /// Why the value is invalid.
    pub(super) fault: Option<String>,
    /// False if the value met a rule that was skipped, or that was computed with rounded numbers.
    pub(super) is_exact: bool,
}

impl Validator {
    pub(super) fn new(graph: &Graph) -> Result<Validator, String> {
        let size = graph.nodes.len() + graph.rules.iter().map(|rule| rule.children().len()).sum::<usize>();
        if size > SIZE_MAX {
            return Err(format!("the schema has {size} subschemas and uses of them; validation allows {SIZE_MAX}"));
        }
        let nodes = 0..graph.nodes.len();
        let definitions: Map<_, _> = nodes.clone().map(|node| (node.to_string(), write_node(graph, node))).collect();
        let parts: Vec<_> = nodes.clone().map(|node| parts_of(&definitions[&node.to_string()])).collect();
        let mut compiler = Compiler::new();
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        compiler.set_default_draft(Draft::V2020_12);
        compiler.enable_format_assertions();
        let failed = |error: boon::CompileError| format!("the schema does not compile: {error}");
        compiler.add_resource(LOCATION, json!({ "$defs": definitions })).map_err(failed)?;
        let mut schemas = Schemas::new();
        let mut indexes = Vec::new();
        // Children first, which keeps boon's queue short.
        for node in nodes.rev() {
            for part in &parts[node] {
                compiler.compile(&format!("{LOCATION}#/$defs/{node}/{part}"), &mut schemas).map_err(failed)?;
            }
            indexes.push(compiler.compile(&format!("{LOCATION}#/$defs/{node}"), &mut schemas).map_err(failed)?);
        }
        indexes.reverse();
        Ok(Validator { schemas, indexes })
    }

    /// # Errors
    /// The validation would exceed `budget` or another limit.
    pub(super) fn validate(
        &self,
        graph: &Graph,
        node: NodeId,
        tree: &Tree<'_>,
        budget: &mut Budget,
    ) -> Result<Verdict, String> {
        let Estimate { nesting, is_exact, .. } = Estimate::of(graph, node, tree, budget)?;
        let value: Value = serde_json::from_str(&tree.canonical()).map_err(|_| "a number exceeds a double's range")?;
        let run = || self.schemas.validate(&value, self.indexes[node]).err().map(|error| describe(&error));
        if nesting <= NESTING_ON_CALLERS_STACK {
            return Ok(Verdict { fault: run(), is_exact });
        }
        let fault = std::thread::scope(|scope| {
            let builder = std::thread::Builder::new().stack_size(nesting * STACK_BYTES_PER_LEVEL);
            let thread = builder.spawn_scoped(scope, run).map_err(|error| format!("no thread started: {error}"))?;
            thread.join().map_err(|_| "the validator failed".to_owned())
        })?;
        Ok(Verdict { fault, is_exact })
    }
}

/// The pointers to the members of a node's long lists, to be compiled one at a time.
fn parts_of(node: &Value) -> Vec<String> {
    let names = node["properties"].as_object().into_iter().flat_map(Map::keys);
    let escaped = names.map(|name| name.replace('~', "~0").replace('/', "~1").replace('%', "%25"));
    let mut parts: Vec<String> = escaped.map(|name| format!("properties/{name}")).collect();
    for keyword in ["allOf", "anyOf", "oneOf", "prefixItems"] {
        parts.extend((0..node[keyword].as_array().map_or(0, Vec::len)).map(|index| format!("{keyword}/{index}")));
    }
    if parts.len() > PARTS_AT_ONCE_MAX { parts } else { Vec::new() }
}

/// The fault that lies deepest in the value.
fn describe(error: &ValidationError<'_, '_>) -> String {
    let (mut pending, mut faults) = (vec![error], Vec::new());
    while let Some(error) = pending.pop() {
        if error.causes.is_empty() || matches!(error.kind, ErrorKind::PropertyName { .. } | ErrorKind::Contains) {
            faults.push(error);
        } else {
            pending.extend(&error.causes);
        }
    }
    // Within a union, a branch of the right type says more than one of another type.
    let rank = |error: &&ValidationError<'_, '_>| {
        (error.instance_location.tokens.len(), !matches!(error.kind, ErrorKind::Type { .. }))
    };
    let fault = faults.into_iter().max_by_key(rank).unwrap_or(error);
    let path = fault.instance_location.tokens.iter().map(|token| match token {
        InstanceToken::Prop(name) => format!(".{name}"),
        InstanceToken::Item(index) => format!("[{index}]"),
    });
    let reason = match &fault.kind {
        ErrorKind::FalseSchema => "the schema allows no value here".to_owned(),
        kind => kind.to_string(),
    };
    super::fault_at(&path.collect::<String>(), &excerpt(&reason))
}

fn write_node(graph: &Graph, node: NodeId) -> Value {
    let (mut keywords, mut all_of) = (Map::new(), Vec::new());
    for rule in graph.rules_of(node) {
        match write_rule(graph, rule) {
            Some(Value::Object(more)) if more.keys().all(|key| !keywords.contains_key(key)) => keywords.extend(more),
            other => all_of.extend(other),
        }
    }
    if !all_of.is_empty() {
        keywords.insert("allOf".to_owned(), all_of.into());
    }
    keywords.into()
}

/// `None` for a rule that is skipped.
fn write_rule(graph: &Graph, rule: &Rule) -> Option<Value> {
    let link = |node: &NodeId| match graph.rules_of(*node) {
        [Rule::Assert(Assertion::Types(0))] => json!(false),
        _ => json!({ "$ref": format!("#/$defs/{node}") }),
    };
    let links = |nodes: &[NodeId]| nodes.iter().map(link).collect::<Value>();
    let parsed = |text: &str| serde_json::from_str::<Value>(text).ok();
    Some(match rule {
        Rule::Assert(Assertion::Types(0)) => json!(false),
        Rule::Assert(Assertion::Types(types)) => json!({ "type": type_names(*types) }),
        Rule::Assert(Assertion::Values(values)) => {
            json!({ "enum": values.iter().filter_map(|value| parsed(value)).collect::<Value>() })
        }
        Rule::Assert(Assertion::Bound(bound)) => json!({ bound_keyword(bound): parsed(&bound.limit.to_string())? }),
        // boon divides doubles, and finds that 19.99 is no multiple of 0.01.
        Rule::Assert(Assertion::MultipleOf(divisor)) if !divisor.is_integer() => return None,
        Rule::Assert(Assertion::MultipleOf(divisor)) => json!({ "multipleOf": parsed(&divisor.to_string())? }),
        Rule::Assert(Assertion::Count(of, count)) => {
            let (min, max) = count_keywords(*of);
            json!({ min: count.min, max: count.max })
        }
        Rule::Assert(Assertion::Format(format)) => json!({ "format": format }),
        Rule::Assert(Assertion::Unique) => json!({ "uniqueItems": true }),
        Rule::Assert(Assertion::Required(names)) => json!({ "required": names }),
        Rule::Assert(Assertion::MetaSchema(_)) => return None,
        Rule::Pattern(pattern) => json!({ "pattern": graph.compiled(*pattern)?.regex.as_str() }),
        Rule::Items { prefix, rest } => {
            let prefix = (!prefix.is_empty()).then(|| ("prefixItems", links(prefix)));
            prefix.into_iter().chain(rest.map(|rest| ("items", link(&rest)))).collect()
        }
        Rule::Contains(node, count) => {
            json!({ "contains": link(node), "minContains": count.min, "maxContains": count.max })
        }
        Rule::Properties(Properties { named, patterns, rest }) => {
            let named: Value = named.iter().map(|(name, property)| (name, link(&property.schema))).collect();
            let compiled: Map<_, _> = patterns
                .iter()
                .filter_map(|(pattern, node)| Some((graph.compiled(*pattern)?.regex.to_string(), link(node))))
                .collect();
            // Any property may belong to a pattern that is skipped.
            let rest = if compiled.len() < patterns.len() { Some(json!(true)) } else { rest.as_ref().map(link) };
            let keywords = [("properties", named), ("patternProperties", compiled.into())];
            keywords.into_iter().chain(rest.map(|rest| ("additionalProperties", rest))).collect()
        }
        Rule::Names(node) => json!({ "propertyNames": link(node) }),
        Rule::Dependency(name, node) => json!({ "dependentSchemas": { name: link(node) } }),
        Rule::Also(node) => link(node),
        Rule::Union { branches, is_exclusive: false } => json!({ "anyOf": links(branches) }),
        Rule::Union { branches, is_exclusive: true } => json!({ "oneOf": links(branches) }),
        Rule::Not(node) => json!({ "not": link(node) }),
        Rule::If([condition, then, otherwise]) => {
            json!({ "if": link(condition), "then": link(then), "else": link(otherwise) })
        }
        Rule::Unevaluated { of: ARRAY, schema, .. } => json!({ "unevaluatedItems": link(schema) }),
        Rule::Unevaluated { schema, .. } => json!({ "unevaluatedProperties": link(schema) }),
    })
}

/// One evaluation of a subschema.
#[derive(Clone, Copy)]
struct Visit<'a> {
    node: NodeId,
    text: &'a str,
    /// `None` for the name of a property.
    tree: Option<&'a Tree<'a>>,
    nesting: usize,
}

/// An upper bound on boon's work: it follows every subschema that boon may evaluate.
struct Estimate<'a> {
    pending: Vec<Visit<'a>>,
    nesting: usize,
    is_exact: bool,
}

impl<'a> Estimate<'a> {
    fn of(graph: &Graph, node: NodeId, tree: &'a Tree<'a>, budget: &mut Budget) -> Result<Estimate<'a>, String> {
        let first = Visit { node, text: tree.text, tree: Some(tree), nesting: 1 };
        let mut estimate = Estimate { pending: vec![first], nesting: 0, is_exact: true };
        while let Some(visit) = estimate.pending.pop() {
            estimate.nesting = estimate.nesting.max(visit.nesting);
            if visit.nesting > NESTING_MAX {
                return Err(format!("validation would nest more than {NESTING_MAX} subschemas"));
            }
            let children = visit.tree.map_or(0, |tree| tree.items().len() + tree.members().len());
            for rule in graph.nodes[visit.node].clone() {
                let before = estimate.pending.len();
                estimate.follow(graph, &graph.rules[rule], visit, budget);
                // Each rule can leave an error that holds the value's path.
                let own = graph.weights[rule] / 16 + visit.nesting / 8 + children / 16;
                if !budget.spend(1 + own + estimate.pending.len() - before) {
                    return Err("validation would take too many steps; use fewer nested anyOf, oneOf and allOf".into());
                }
            }
        }
        Ok(estimate)
    }

    fn follow(&mut self, graph: &Graph, rule: &Rule, visit: Visit<'a>, budget: &mut Budget) {
        let nesting = visit.nesting + 1;
        let at = |node, tree: &'a Tree<'a>| Visit { node, text: tree.text, tree: Some(tree), nesting };
        let (items, members) = visit.tree.map_or((&[][..], &[][..]), |tree| (tree.items(), tree.members()));
        let is_number = visit.tree.is_some_and(|tree| matches!(tree.kind, Kind::Number));
        let is_string = visit.tree.is_none_or(|tree| matches!(tree.kind, Kind::String(_)));
        let is_exact_with =
            |other: &Number| other.is_short() && Number::parse(visit.text).is_some_and(|n| n.is_short());
        match rule {
            Rule::Assert(assertion) => {
                let reads_all = is_number || is_string || matches!(assertion, Assertion::Unique | Assertion::Values(_));
                budget.spend(if reads_all { visit.text.len() / 64 } else { 0 });
                self.is_exact &= match assertion {
                    Assertion::Bound(bound) if is_number => is_exact_with(&bound.limit),
                    Assertion::MultipleOf(divisor) if is_number => divisor.is_integer() && is_exact_with(divisor),
                    Assertion::MetaSchema(_) => false,
                    _ => true,
                };
            }
            Rule::Pattern(pattern) if is_string => match graph.compiled(*pattern) {
                Some(compiled) => _ = budget.spend(compiled.cost(visit.text)),
                None => self.is_exact = false,
            },
            Rule::Items { prefix, rest } => {
                let schemas = prefix.iter().chain(rest.iter().cycle());
                self.pending.extend(schemas.zip(items).map(|(node, item)| at(*node, item)));
            }
            Rule::Contains(node, _) | Rule::Unevaluated { of: ARRAY, schema: node, .. } => {
                self.pending.extend(items.iter().map(|item| at(*node, item)));
            }
            Rule::Unevaluated { schema, .. } => {
                self.pending.extend(members.iter().map(|(_, value)| at(*schema, value)))
            }
            Rule::Properties(properties) if !members.is_empty() => {
                self.is_exact &= properties.patterns.iter().all(|(pattern, _)| graph.compiled(*pattern).is_some());
                for (name, value) in members {
                    let schemas = graph.schemas_for(properties, name, false, budget);
                    self.pending.extend(schemas.into_iter().map(|node| at(node, value)));
                    if budget.is_spent() {
                        break;
                    }
                }
            }
            Rule::Names(node) => {
                budget.spend(members.iter().map(|(name, _)| name.len() / 64).sum());
                self.pending.extend(members.iter().map(|(text, _)| Visit { node: *node, text, tree: None, nesting }));
            }
            _ => self.pending.extend(rule.in_place().iter().map(|&node| Visit { node, nesting, ..visit })),
        }
    }
}
