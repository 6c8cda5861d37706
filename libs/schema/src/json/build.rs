//! Reads the keywords of drafts 4 to 2020-12 into a [`Graph`], and checks their values.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::graph::{
    ALL_TYPES, ANYTHING, ARRAY, Assertion, Bound, Budget, Count, Graph, NOTHING, NodeId, OBJECT, PatternId, Properties,
    Property, Rule, STRING, TYPE_NAMES, Types,
};
use super::number::Number;
use super::pattern;
use super::resolve::{Draft, Place, Resolver, Target};
use crate::columns::conversion::Conversion;
use crate::json_tree::{Kind, Tree, excerpt};
use crate::limits::DEPTH_MAX;
use crate::scale::Scale;

const SUBSCHEMAS_MAX: usize = 100_000;
const NUMBER_BYTES_MAX: usize = 400;
/// For replacing `unevaluatedProperties`.
const SIMPLIFY_STEPS_MAX: usize = 200_000;
/// The formats that are assertions up to draft 7. Any other is an annotation.
const FORMATS: [&str; 10] =
    ["date", "date-time", "duration", "email", "hostname", "ipv4", "ipv6", "time", "uri", "uuid"];

type Result<T> = std::result::Result<T, String>;

/// Each reference comes with its names.
pub(super) fn build<'a>(root: &'a Tree<'a>, references: &'a [(Vec<&'a str>, Tree<'a>)]) -> Result<Graph> {
    let (resolver, place) = Resolver::new(root, references)?;
    let pending = vec![Pending::Nothing, Pending::Nothing];
    let mut builder =
        Builder { resolver, graph: Graph::default(), pending, ids: HashMap::new(), place, keywords: BTreeMap::new() };
    builder.graph.rules.push(Rule::Assert(Assertion::Types(0)));
    builder.graph.nodes.extend([0..0, 0..1]);
    builder.graph.root = builder.node_at(place).map_err(|_| "a JSON schema must be an object, true or false")?;
    while let Some(pending) = builder.pending.get_mut(builder.graph.nodes.len()) {
        let start = builder.graph.rules.len();
        let tree = if let Pending::Schema(place) = pending { Some(place.tree) } else { None };
        let title = tree.and_then(|tree| tree.get("title")?.as_str());
        let parameter = tree.and_then(|tree| tree.get("connect.parameters")?.get("scale")?.as_str());
        match std::mem::replace(pending, Pending::Nothing) {
            Pending::Schema(place) => builder.read(place).map_err(|reason| {
                let reference = references.get(builder.resolver.document(place));
                let pointer = pointer_to(place, reference.map_or(root, |(_, tree)| tree));
                let name = reference.and_then(|(names, _)| names.first()).unwrap_or(&"");
                format!("at {}#{}: {reason}", excerpt(name), excerpt(&pointer))
            })?,
            Pending::Required(names) => builder.assert(Assertion::Required(names)),
            Pending::Nothing => {}
        }
        if let Some(title) = title.filter(|_| builder.graph.rules.len() > start) {
            builder.graph.conversions.extend(Conversion::of_connect(title).map(|conversion| (start, conversion)));
            builder.graph.scales.extend(Scale::of_connect(title, parameter).map(|scale| (start, scale)));
        }
        builder.graph.nodes.push(start..builder.graph.rules.len());
    }
    let mut graph = builder.graph;
    graph.weights = graph.rules.iter().map(|rule| graph.weigh(rule)).collect();
    graph.types = vec![ALL_TYPES; graph.nodes.len()];
    let mut heights = vec![None; graph.nodes.len()];
    for node in 0..graph.nodes.len() {
        measure(&mut graph, &mut heights, node, 0)?;
    }
    simplify_unevaluated(&mut graph);
    graph.rules.shrink_to_fit();
    Ok(graph)
}

fn pointer_to(place: Place<'_>, mut tree: &Tree<'_>) -> String {
    let mut pointer = String::new();
    let contains = |tree: &Tree<'_>| tree.text.as_bytes().as_ptr_range().contains(&place.tree.text.as_ptr());
    loop {
        let member = tree.members().iter().find(|(_, value)| contains(value));
        let item = || tree.items().iter().enumerate().find(|(_, item)| contains(item));
        let member = member.map(|(name, value)| (name.to_string(), value));
        let Some((token, child)) = member.or_else(|| item().map(|(index, item)| (index.to_string(), item))) else {
            return pointer;
        };
        pointer = format!("{pointer}/{token}");
        tree = child;
    }
}

/// Sets the types of `node`, and returns the length of its longest chain of subschemas that apply to one value.
fn measure(graph: &mut Graph, heights: &mut [Option<usize>], node: NodeId, depth: usize) -> Result<usize> {
    if depth + heights[node].unwrap_or(0) > DEPTH_MAX {
        return Err(format!(
            "$ref, allOf, anyOf and similar keywords form a cycle, or a chain of more than {DEPTH_MAX} subschemas, \
             for one value; a recursion must pass through a property or an item"
        ));
    }
    if let Some(height) = heights[node] {
        return Ok(height);
    }
    let mut height = 0;
    for rule in graph.nodes[node].clone() {
        for index in 0..graph.rules[rule].in_place().len() {
            let child = graph.rules[rule].in_place()[index];
            height = height.max(1 + measure(graph, heights, child, depth + 1)?);
        }
        graph.types[node] &= graph.types_of(&graph.rules[rule]);
    }
    heights[node] = Some(height);
    Ok(height)
}

/// Replaces `unevaluatedProperties` with `additionalProperties` where the evaluated names do not depend on the record.
fn simplify_unevaluated(graph: &mut Graph) {
    let mut budget = Budget(SIMPLIFY_STEPS_MAX);
    for id in 0..graph.rules.len() {
        let Rule::Unevaluated { of: OBJECT, owner, schema } = graph.rules[id] else { continue };
        let (mut merged, mut is_fixed) = (Properties { rest: Some(schema), ..Properties::default() }, true);
        for other in graph.flatten(&[owner], &mut budget).into_iter().filter(|other| *other != id) {
            match &graph.rules[other] {
                Rule::Properties(Properties { named, patterns, rest: None }) if patterns.is_empty() => {
                    let unconstrained = |property: &Property| Property { schema: ANYTHING, ..*property };
                    merged.named.extend(named.iter().map(|(name, property)| (name.clone(), unconstrained(property))));
                }
                Rule::Properties(_) | Rule::Unevaluated { .. } => is_fixed = false,
                rule => is_fixed &= rule.in_place().is_empty(),
            }
        }
        if budget.is_spent() {
            return;
        }
        if is_fixed {
            graph.rules[id] = Rule::Properties(merged);
            graph.weights[id] = graph.weigh(&graph.rules[id]);
        }
    }
}

/// The source of a node whose rules have not been read.
enum Pending<'a> {
    Schema(Place<'a>),
    Required(BTreeSet<String>),
    Nothing,
}

struct Builder<'a> {
    resolver: Resolver<'a>,
    graph: Graph,
    /// By node.
    pending: Vec<Pending<'a>>,
    /// By address.
    ids: HashMap<usize, NodeId>,
    /// The subschema that is being read.
    place: Place<'a>,
    keywords: BTreeMap<&'a str, &'a Tree<'a>>,
}

fn expected(keyword: &str, what: &str, found: &Tree<'_>) -> String {
    format!("{keyword} must be {what}, not {}", excerpt(&found.compact()))
}

fn names(keyword: &str, list: &Tree<'_>) -> Result<BTreeSet<String>> {
    let names: Option<_> = list.items().iter().map(|name| name.as_str().map(str::to_owned)).collect();
    names.filter(|_| matches!(list.kind, Kind::Array(_))).ok_or_else(|| expected(keyword, "an array of names", list))
}

impl<'a> Builder<'a> {
    fn add_node(&mut self, pending: Pending<'a>) -> Result<NodeId> {
        if self.pending.len() >= SUBSCHEMAS_MAX {
            return Err(format!("the schema has more than {SUBSCHEMAS_MAX} subschemas"));
        }
        self.pending.push(pending);
        Ok(self.pending.len() - 1)
    }

    fn node_at(&mut self, place: Place<'a>) -> Result<NodeId> {
        match (&place.tree.kind, self.ids.get(&place.address())) {
            (Kind::Bool(accepts), _) => Ok(if *accepts { ANYTHING } else { NOTHING }),
            (Kind::Object(_), Some(node)) => Ok(*node),
            (Kind::Object(_), None) => {
                self.ids.insert(place.address(), self.pending.len());
                self.add_node(Pending::Schema(place))
            }
            _ => Err(expected("a subschema", "an object, true or false", place.tree)),
        }
    }

    fn node(&mut self, tree: &'a Tree<'a>) -> Result<NodeId> {
        self.node_at(self.resolver.child(self.place, tree))
    }

    fn add(&mut self, rule: Rule) {
        self.graph.rules.push(rule);
    }

    fn assert(&mut self, assertion: Assertion) {
        self.add(Rule::Assert(assertion));
    }

    /// `None` also for a keyword that the draft does not have.
    fn get(&self, keyword: &str) -> Option<&'a Tree<'a>> {
        let since = match keyword {
            "const" | "contains" | "propertyNames" => Draft::V6,
            "if" | "then" | "else" => Draft::V7,
            "$recursiveRef" | "dependentRequired" | "dependentSchemas" | "minContains" | "maxContains" => Draft::V2019,
            "unevaluatedItems" | "unevaluatedProperties" => Draft::V2019,
            "$dynamicRef" | "prefixItems" => Draft::V2020,
            _ => Draft::V4,
        };
        self.keywords.get(keyword).copied().filter(|_| self.draft() >= since)
    }

    fn draft(&self) -> Draft {
        self.resolver.draft(self.place)
    }

    fn typed<T>(&self, keyword: &str, what: &str, read: impl Fn(&'a Tree<'a>) -> Option<T>) -> Result<Option<T>> {
        self.get(keyword).map(|tree| read(tree).ok_or_else(|| expected(keyword, what, tree))).transpose()
    }

    fn schema(&mut self, keyword: &str) -> Result<Option<NodeId>> {
        self.get(keyword).map(|tree| self.node(tree)).transpose()
    }

    fn array(&self, keyword: &str) -> Result<Option<&'a [Tree<'a>]>> {
        self.typed(keyword, "an array", |tree| matches!(tree.kind, Kind::Array(_)).then(|| tree.items()))
    }

    fn schemas(&mut self, keyword: &str) -> Result<Option<Vec<NodeId>>> {
        self.array(keyword)?.map(|items| items.iter().map(|item| self.node(item)).collect()).transpose()
    }

    fn members(&self, keyword: &str) -> Result<BTreeMap<&'a str, &'a Tree<'a>>> {
        let read = |tree: &'a Tree<'a>| matches!(tree.kind, Kind::Object(_)).then(|| tree.sorted_members());
        Ok(self.typed(keyword, "an object", read)?.unwrap_or_default())
    }

    fn number(&self, keyword: &str) -> Result<Option<Number>> {
        self.typed(keyword, "a number", |tree| tree.as_number().filter(|_| tree.text.len() <= NUMBER_BYTES_MAX))
    }

    fn count(&self, min: &str, max: &str, default_min: u64) -> Result<Count> {
        let read = |keyword| {
            self.typed(keyword, "a whole number from 0", |tree| {
                let count = tree.as_number()?.to_integer().filter(|count| *count >= 0)?;
                Some(u64::try_from(count).unwrap_or(u64::MAX))
            })
        };
        Ok(Count { min: read(min)?.unwrap_or(default_min), max: read(max)?.unwrap_or(u64::MAX) })
    }

    fn pattern(&mut self, pattern: &str) -> Result<PatternId> {
        pattern::translate(pattern).ok_or_else(|| format!("\"{}\" is not a regular expression", excerpt(pattern)))?;
        self.graph.patterns.push(pattern.to_owned());
        Ok(self.graph.patterns.len() - 1)
    }

    fn read(&mut self, place: Place<'a>) -> Result<()> {
        (self.place, self.keywords) = (place, place.tree.sorted_members());
        // A reference's unused definitions were checked when it was registered.
        if self.graph.nodes.len() == self.graph.root {
            for definition in self.members("definitions")?.into_values().chain(self.members("$defs")?.into_values()) {
                if let Kind::Object(_) = definition.kind {
                    self.node(definition)?;
                }
            }
        }
        self.read_references()?;
        if self.draft() < Draft::V2019 && self.get("$ref").is_some() {
            return Ok(());
        }
        self.read_values()?;
        self.read_numbers()?;
        self.read_strings_and_counts()?;
        self.read_arrays()?;
        self.read_objects()?;
        self.read_combinations()
    }

    fn read_references(&mut self) -> Result<()> {
        for keyword in ["$ref", "$recursiveRef", "$dynamicRef"] {
            let Some(reference) = self.typed(keyword, "a string", Tree::as_str)? else { continue };
            match self.resolver.resolve(self.place, reference).map_err(|reason| format!("{keyword} {reason}"))? {
                Target::MetaSchema => self.assert(Assertion::MetaSchema(reference.to_owned())),
                Target::Schema(mut place) => {
                    if keyword != "$ref" {
                        place = self.resolver.resolve_dynamic(place, reference)?;
                    }
                    let node = self.node_at(place)?;
                    self.add(Rule::Also(node));
                }
            }
        }
        Ok(())
    }

    fn read_values(&mut self) -> Result<()> {
        let named = |name: &Tree<'_>| TYPE_NAMES.iter().find(|(known, _)| name.as_str() == Some(known)).map(|t| t.1);
        let what = "null, boolean, integer, number, string, array, object or an array of these";
        let types = self.typed("type", what, |tree| match &tree.kind {
            Kind::Array(names) => names.iter().try_fold(0, |types: Types, name| Some(types | named(name)?)),
            _ => named(tree),
        })?;
        if let Some(types) = types {
            self.assert(Assertion::Types(types));
        }
        for values in [self.array("enum")?, self.get("const").map(std::slice::from_ref)].into_iter().flatten() {
            self.assert(Assertion::Values(values.iter().map(Tree::canonical).collect()));
        }
        Ok(())
    }

    fn read_numbers(&mut self) -> Result<()> {
        for (is_upper, inclusive, exclusive) in
            [(false, "minimum", "exclusiveMinimum"), (true, "maximum", "exclusiveMaximum")]
        {
            // Draft 4's flag is accepted in every draft: many schemas with it do not declare theirs.
            let flag = self.get(exclusive).filter(|tree| matches!(tree.kind, Kind::Bool(_)));
            if let Some(limit) = self.number(inclusive)? {
                self.assert(Assertion::Bound(Bound { is_upper, is_exclusive: flag.is_some_and(Tree::is_true), limit }));
            }
            if flag.is_none()
                && let Some(limit) = self.number(exclusive)?
            {
                self.assert(Assertion::Bound(Bound { is_upper, is_exclusive: true, limit }));
            }
        }
        match self.number("multipleOf")? {
            Some(divisor) if divisor.is_positive() => self.assert(Assertion::MultipleOf(divisor)),
            Some(divisor) => return Err(format!("multipleOf must be above 0, not {divisor}")),
            None => {}
        }
        Ok(())
    }

    fn read_strings_and_counts(&mut self) -> Result<()> {
        for of in [STRING, ARRAY, OBJECT] {
            let (min, max) = count_keywords(of);
            let count = self.count(min, max, 0)?;
            if count != (Count { min: 0, max: u64::MAX }) {
                self.assert(Assertion::Count(of, count));
            }
        }
        if let Some(pattern) = self.typed("pattern", "a string", Tree::as_str)? {
            let pattern = self.pattern(pattern)?;
            self.add(Rule::Pattern(pattern));
        }
        let format = self.typed("format", "a string", Tree::as_str)?.filter(|_| self.draft() < Draft::V2019);
        if let Some(format) = FORMATS.into_iter().find(|known| format == Some(known)) {
            self.assert(Assertion::Format(format));
        }
        Ok(())
    }

    fn read_arrays(&mut self) -> Result<()> {
        let is_tuple = self.get("items").is_some_and(|items| matches!(items.kind, Kind::Array(_)));
        let (prefix, rest) = if is_tuple && self.draft() < Draft::V2020 {
            ("items", "additionalItems")
        } else {
            ("prefixItems", "items")
        };
        let (prefix, rest) = (self.schemas(prefix)?.unwrap_or_default(), self.schema(rest)?);
        if !prefix.is_empty() || rest.is_some() {
            self.add(Rule::Items { prefix, rest });
        }
        let flag = |tree: &Tree<'_>| matches!(tree.kind, Kind::Bool(_)).then(|| tree.is_true());
        if self.typed("uniqueItems", "true or false", flag)? == Some(true) {
            self.assert(Assertion::Unique);
        }
        if let Some(schema) = self.schema("contains")? {
            self.add(Rule::Contains(schema, self.count("minContains", "maxContains", 1)?));
        }
        Ok(())
    }

    fn read_objects(&mut self) -> Result<()> {
        let mut properties = Properties { rest: self.schema("additionalProperties")?, ..Properties::default() };
        for (name, tree) in self.members("properties")? {
            let position = tree.text.as_ptr().addr() - self.place.address();
            properties.named.insert(name.to_owned(), Property { schema: self.node(tree)?, position });
        }
        for (pattern, tree) in self.members("patternProperties")? {
            properties.patterns.push((self.pattern(pattern)?, self.node(tree)?));
        }
        if !properties.named.is_empty() || !properties.patterns.is_empty() || properties.rest.is_some() {
            self.add(Rule::Properties(properties));
        }
        if let Some(required) = self.get("required") {
            self.assert(Assertion::Required(names("required", required)?));
        }
        if let Some(schema) = self.schema("propertyNames")? {
            self.add(Rule::Names(schema));
        }
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, tree) in self.members(keyword)? {
                let schema = match tree.kind {
                    Kind::Array(_) => self.add_node(Pending::Required(names(keyword, tree)?))?,
                    _ => self.node(tree)?,
                };
                self.add(Rule::Dependency(name.to_owned(), schema));
            }
        }
        Ok(())
    }

    fn read_combinations(&mut self) -> Result<()> {
        for schema in self.schemas("allOf")?.unwrap_or_default() {
            self.add(Rule::Also(schema));
        }
        for (keyword, is_exclusive) in [("anyOf", false), ("oneOf", true)] {
            match self.schemas(keyword)? {
                Some(branches) if branches.is_empty() => return Err(format!("{keyword} needs at least one subschema")),
                Some(branches) => self.add(Rule::Union { branches, is_exclusive }),
                None => {}
            }
        }
        if let Some(schema) = self.schema("not")? {
            self.add(Rule::Not(schema));
        }
        if let Some(condition) = self.schema("if")? {
            let (then, otherwise) = (self.schema("then")?, self.schema("else")?);
            self.add(Rule::If([condition, then.unwrap_or(ANYTHING), otherwise.unwrap_or(ANYTHING)]));
        }
        for (keyword, of) in [("unevaluatedItems", ARRAY), ("unevaluatedProperties", OBJECT)] {
            if let Some(schema) = self.schema(keyword)? {
                self.add(Rule::Unevaluated { of, owner: self.graph.nodes.len(), schema });
            }
        }
        Ok(())
    }
}

pub(super) fn count_keywords(of: Types) -> (&'static str, &'static str) {
    match of {
        STRING => ("minLength", "maxLength"),
        ARRAY => ("minItems", "maxItems"),
        _ => ("minProperties", "maxProperties"),
    }
}

pub(super) fn bound_keyword(bound: &Bound) -> &'static str {
    match (bound.is_upper, bound.is_exclusive) {
        (false, false) => "minimum",
        (false, true) => "exclusiveMinimum",
        (true, false) => "maximum",
        (true, true) => "exclusiveMaximum",
    }
}
