//! A schema and its references as one graph of rules, without annotations and without the differences between drafts.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Range;
use std::sync::OnceLock;

use super::number::Number;
use super::pattern::{self, Compiled};
use crate::columns::conversion::Conversion;
use crate::scale::Scale;

/// The index of a subschema.
pub(super) type NodeId = usize;
pub(super) type RuleId = usize;
/// The index of one use of a pattern.
pub(super) type PatternId = usize;

/// The schemas `true` and `false`.
pub(super) const ANYTHING: NodeId = 0;
pub(super) const NOTHING: NodeId = 1;

/// A set of JSON types.
pub(super) type Types = u8;
pub(super) const NULL: Types = 1;
pub(super) const BOOLEAN: Types = 2;
pub(super) const INTEGER: Types = 4;
pub(super) const FRACTION: Types = 8;
pub(super) const NUMBER: Types = INTEGER | FRACTION;
pub(super) const STRING: Types = 16;
pub(super) const ARRAY: Types = 32;
pub(super) const OBJECT: Types = 64;
pub(super) const ALL_TYPES: Types = 127;

pub(super) const TYPE_NAMES: [(&str, Types); 7] = [
    ("null", NULL),
    ("boolean", BOOLEAN),
    ("number", NUMBER),
    ("integer", INTEGER),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
];

pub(super) fn type_names(types: Types) -> Vec<&'static str> {
    let types = if types & FRACTION == 0 { types } else { types & !INTEGER };
    let is_named = |named: Types| types & if named == NUMBER { FRACTION } else { named } != 0;
    TYPE_NAMES.iter().filter(|(_, named)| is_named(*named)).map(|(name, _)| *name).collect()
}

/// The type of a JSON text.
pub(super) fn type_of(value: &str) -> Types {
    match value.bytes().next() {
        Some(b'n') => NULL,
        Some(b't' | b'f') => BOOLEAN,
        Some(b'"') => STRING,
        Some(b'[') => ARRAY,
        Some(b'{') => OBJECT,
        _ if Number::parse(value).is_some_and(|number| number.is_integer()) => INTEGER,
        _ => FRACTION,
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Bound {
    pub(super) is_upper: bool,
    pub(super) is_exclusive: bool,
    pub(super) limit: Number,
}

/// Both ends are included.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Count {
    pub(super) min: u64,
    pub(super) max: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Property {
    pub(super) schema: NodeId,
    /// The position in the schema's text.
    pub(super) position: usize,
}

#[derive(Debug, Default)]
pub(super) struct Properties {
    pub(super) named: BTreeMap<String, Property>,
    pub(super) patterns: Vec<(PatternId, NodeId)>,
    pub(super) rest: Option<NodeId>,
}

/// A rule without subschemas.
#[derive(Debug, PartialEq)]
pub(super) enum Assertion {
    Types(Types),
    /// Canonical texts.
    Values(BTreeSet<String>),
    Bound(Bound),
    MultipleOf(Number),
    /// Of the characters, items or properties of that type.
    Count(Types, Count),
    Format(&'static str),
    Unique,
    Required(BTreeSet<String>),
    /// A `$ref` to the meta-schema of a draft, which is not evaluated.
    MetaSchema(String),
}

#[derive(Debug)]
pub(super) enum Rule {
    Assert(Assertion),
    Pattern(PatternId),
    Items {
        prefix: Vec<NodeId>,
        rest: Option<NodeId>,
    },
    Contains(NodeId, Count),
    Properties(Properties),
    Names(NodeId),
    /// An object with this property must match the subschema.
    Dependency(String, NodeId),
    /// A `$ref`, or one member of `allOf`.
    Also(NodeId),
    Union {
        branches: Vec<NodeId>,
        is_exclusive: bool,
    },
    Not(NodeId),
    If([NodeId; 3]),
    /// For the items or properties that the other rules of `owner` leave.
    Unevaluated {
        of: Types,
        owner: NodeId,
        schema: NodeId,
    },
}

impl Rule {
    /// The types of the values that the rule can refuse.
    pub(super) fn applies_to(&self) -> Types {
        match self {
            Rule::Assert(Assertion::Types(types)) => ALL_TYPES & !types,
            Rule::Assert(Assertion::Bound(_) | Assertion::MultipleOf(_)) => NUMBER,
            Rule::Assert(Assertion::Count(of, _)) | Rule::Unevaluated { of, .. } => *of,
            Rule::Assert(Assertion::Format(_)) | Rule::Pattern(_) => STRING,
            Rule::Assert(Assertion::Unique) | Rule::Items { .. } | Rule::Contains(..) => ARRAY,
            Rule::Assert(Assertion::Required(_)) | Rule::Properties(_) | Rule::Names(_) | Rule::Dependency(..) => {
                OBJECT
            }
            _ => ALL_TYPES,
        }
    }

    /// The subschemas that apply to the same value as the rule.
    pub(super) fn in_place(&self) -> &[NodeId] {
        match self {
            Rule::Dependency(_, node) | Rule::Also(node) | Rule::Not(node) => std::slice::from_ref(node),
            Rule::Union { branches, .. } => branches,
            Rule::If(nodes) => nodes,
            _ => &[],
        }
    }

    /// All subschemas on which the rule's result depends.
    pub(super) fn children(&self) -> Vec<NodeId> {
        match self {
            Rule::Items { prefix, rest } => prefix.iter().chain(rest).copied().collect(),
            Rule::Contains(node, _) | Rule::Names(node) => vec![*node],
            Rule::Properties(Properties { named, patterns, rest }) => {
                let named = named.values().map(|property| property.schema);
                named.chain(patterns.iter().map(|(_, node)| *node)).chain(*rest).collect()
            }
            Rule::Unevaluated { owner, schema, .. } => vec![*owner, *schema],
            _ => self.in_place().to_vec(),
        }
    }
}

#[derive(Default)]
pub(super) struct Graph {
    pub(super) root: NodeId,
    pub(super) nodes: Vec<Range<RuleId>>,
    /// For each node: it accepts no value of another type.
    pub(super) types: Vec<Types>,
    pub(super) rules: Vec<Rule>,
    /// For each rule: the steps that reading it is charged.
    pub(super) weights: Vec<usize>,
    pub(super) patterns: Vec<String>,
    /// By the first rule of each subschema whose `title` names a date or time of Kafka Connect.
    pub(super) conversions: BTreeMap<RuleId, Conversion>,
    /// Likewise, also for its decimals and durations.
    pub(super) scales: BTreeMap<RuleId, Scale>,
    compiled: OnceLock<Vec<Option<Compiled>>>,
}

impl Graph {
    pub(super) fn compiled(&self, pattern: PatternId) -> Option<&Compiled> {
        self.compiled.get_or_init(|| pattern::compile_all(&self.patterns))[pattern].as_ref()
    }

    /// `None` if the pattern cannot be evaluated, or the budget is spent.
    pub(super) fn matches(&self, pattern: PatternId, text: &str, budget: &mut Budget) -> Option<bool> {
        let compiled = self.compiled(pattern);
        budget.spend(compiled.map_or(1, |compiled| compiled.cost(text))).then_some(())?;
        Some(compiled?.regex.is_match(text))
    }

    pub(super) fn rules_of(&self, node: NodeId) -> &[Rule] {
        &self.rules[self.nodes[node].clone()]
    }

    /// The rules that a value of all of `nodes` obeys, sorted, with [`Rule::Also`] resolved.
    pub(super) fn flatten(&self, nodes: &[NodeId], budget: &mut Budget) -> Vec<RuleId> {
        let (mut rules, mut seen, mut pending) = (Vec::new(), HashSet::new(), nodes.to_vec());
        while let Some(node) = pending.pop() {
            if !seen.insert(node) {
                continue;
            }
            for rule in self.nodes[node].clone() {
                budget.spend(self.weights[rule]);
                match self.rules[rule] {
                    Rule::Also(other) => pending.push(other),
                    _ => rules.push(rule),
                }
            }
        }
        rules.sort_unstable();
        rules
    }

    /// The rule accepts no value of another type.
    pub(super) fn types_of(&self, rule: &Rule) -> Types {
        match rule {
            Rule::Assert(Assertion::Types(types)) => *types,
            Rule::Assert(Assertion::Values(values)) => values.iter().fold(0, |types, value| types | type_of(value)),
            Rule::Also(node) => self.types[*node],
            Rule::Union { branches, .. } => branches.iter().fold(0, |types, node| types | self.types[*node]),
            Rule::If([_, then, otherwise]) => self.types[*then] | self.types[*otherwise],
            Rule::Not(node) if self.nodes[*node].is_empty() => 0,
            _ => ALL_TYPES,
        }
    }

    pub(super) fn weigh(&self, rule: &Rule) -> usize {
        let text = |text: &String| 1 + text.len() / 64;
        let pattern = |pattern: &PatternId| text(&self.patterns[*pattern]);
        1 + match rule {
            Rule::Assert(Assertion::Values(texts) | Assertion::Required(texts)) => texts.iter().map(text).sum(),
            Rule::Assert(Assertion::MetaSchema(name)) | Rule::Dependency(name, _) => text(name),
            Rule::Pattern(id) => pattern(id),
            Rule::Properties(Properties { named, patterns, .. }) => {
                named.keys().map(text).chain(patterns.iter().map(|(id, _)| pattern(id))).sum()
            }
            _ => rule.children().len(),
        }
    }

    /// The subschemas for the value of a property. A pattern that cannot be evaluated adds all that may apply if
    /// `includes_doubtful` is set, and otherwise none.
    pub(super) fn schemas_for(
        &self,
        properties: &Properties,
        name: &str,
        includes_doubtful: bool,
        budget: &mut Budget,
    ) -> Vec<NodeId> {
        budget.spend(1 + name.len() / 64);
        let mut schemas = Vec::from_iter(properties.named.get(name).map(|property| property.schema));
        let mut rest_applies = schemas.is_empty();
        for &(pattern, schema) in &properties.patterns {
            let matches = self.matches(pattern, name, budget);
            schemas.extend(matches.unwrap_or(includes_doubtful).then_some(schema));
            rest_applies &= !matches.unwrap_or(!includes_doubtful);
        }
        schemas.extend(properties.rest.filter(|_| rest_applies));
        schemas
    }
}

/// The steps that a computation may still take.
pub(super) struct Budget(pub(super) usize);

impl Budget {
    /// False once the budget is spent.
    pub(super) fn spend(&mut self, steps: usize) -> bool {
        self.0 = self.0.saturating_sub(steps);
        !self.is_spent()
    }

    pub(super) fn is_spent(&self) -> bool {
        self.0 == 0
    }
}
