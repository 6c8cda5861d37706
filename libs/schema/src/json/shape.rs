//! Typed values: a column for each part whose type the schema fixes, and JSON text for the rest.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};

use super::graph::{
    ARRAY, Assertion, BOOLEAN, Budget, FRACTION, Graph, INTEGER, NOTHING, NULL, NUMBER, NodeId, OBJECT, Properties,
    Rule, RuleId, STRING,
};
use super::number::{Number, exact_double};
use crate::columns::conversion::Conversion;
use crate::columns::hint::{Hint, Meaning};
use crate::json_tree::{Kind, Tree, excerpt, quoted};
use crate::limits::DEPTH_MAX;
use crate::{Field, Type, Value};

/// The field for undeclared properties. It gets more underscores in front while a property has its name.
const EXTRA_FIELD: &str = "_extra";
const STEPS_MAX: usize = 2_000_000;

pub(super) enum Shape {
    /// A type without parts.
    Plain(Type),
    /// An integer or a string that stands for a date or time.
    Time(Box<Shape>, Conversion),
    List(Box<Shape>),
    Map(Box<Shape>),
    Record {
        fields: Vec<(String, Shape)>,
        positions: HashMap<String, usize>,
        has_extra: bool,
    },
}

const JSON: Shape = Shape::Plain(Type::Json);

/// A path such as `.items[2]`, and what is wrong there.
type Fault = (String, String);

impl Shape {
    pub(super) fn of(graph: &Graph) -> Shape {
        Planner { graph, budget: Budget(STEPS_MAX), columns: 0, enclosing: Vec::new() }.plan(vec![graph.root])
    }

    pub(super) fn to_type(&self) -> Type {
        match self {
            Shape::Plain(kind) => kind.clone(),
            Shape::Time(plain, _) => plain.to_type(),
            Shape::List(item) => Type::List(Box::new(item.to_type())),
            Shape::Map(value) => Type::Map(Box::new(value.to_type())),
            Shape::Record { fields, positions, has_extra } => {
                let mut extra = EXTRA_FIELD.to_owned();
                while positions.contains_key(&extra) {
                    extra.insert(0, '_');
                }
                let declared = fields.iter().map(|(name, shape)| Field::new(name, shape.to_type()));
                Type::Record(declared.chain(has_extra.then(|| Field::new(extra, Type::Json))).collect())
            }
        }
    }

    pub(super) fn hint(&self) -> Hint {
        let parts = match self {
            Shape::Plain(_) => Vec::new(),
            Shape::Time(_, conversion) => return Hint { meaning: Meaning::Time(*conversion), ..Hint::default() },
            Shape::List(content) | Shape::Map(content) => vec![content.hint()],
            Shape::Record { fields, .. } => fields.iter().map(|(_, shape)| shape.hint()).collect(),
        };
        Hint { parts, ..Hint::default() }
    }

    pub(super) fn read<'a>(&self, tree: &Tree<'a>) -> Result<Value<'a>, Fault> {
        let fault = |reason: &str| (String::new(), format!("{} {reason}", excerpt(&tree.compact())));
        let integer = || tree.text.parse::<i128>().ok().or_else(|| Number::parse(tree.text)?.to_integer());
        match (self, &tree.kind) {
            (_, Kind::Null) => Ok(Value::Null),
            (Shape::Time(plain, _), _) => plain.read(tree),
            (Shape::Plain(Type::Json), _) => Ok(Value::Json(tree.compact())),
            (Shape::Plain(Type::Bool), Kind::Bool(flag)) => Ok(Value::Bool(*flag)),
            (Shape::Plain(Type::String), Kind::String(string)) => Ok(Value::String(string.clone())),
            (Shape::Plain(Type::Int64), Kind::Number) => integer()
                .and_then(|integer| integer.try_into().ok().map(Value::Int))
                .ok_or_else(|| fault("is not a signed 64-bit integer")),
            (Shape::Plain(Type::UInt64), Kind::Number) => integer()
                .and_then(|integer| integer.try_into().ok().map(Value::UInt))
                .ok_or_else(|| fault("is not an unsigned 64-bit integer")),
            (Shape::Plain(Type::Double), Kind::Number) => {
                exact_double(tree.text).map(Value::Double).ok_or_else(|| fault("would be rounded in a double"))
            }
            (Shape::List(shape), Kind::Array(items)) => {
                let read = |(index, item)| shape.read(item).map_err(|(path, why)| (format!("[{index}]{path}"), why));
                items.iter().enumerate().map(read).collect::<Result<_, _>>().map(Value::List)
            }
            (Shape::Map(shape), Kind::Object(members)) => {
                let (mut entries, mut seen) = (Vec::new(), HashSet::new());
                for (name, value) in members {
                    entries.push((name.clone(), shape.read_member(name, value, !seen.insert(name))?));
                }
                Ok(Value::Map(entries))
            }
            (Shape::Record { fields, positions, has_extra }, Kind::Object(members)) => {
                let (mut values, mut extra) = (vec![None; fields.len()], Vec::new());
                for (name, value) in members {
                    match positions.get(&**name) {
                        Some(&at) => values[at] = Some(fields[at].1.read_member(name, value, values[at].is_some())?),
                        None if *has_extra => extra.push(format!("{}:{}", quoted(name), value.compact())),
                        None => return Err((format!(".{name}"), "the schema does not allow this property".to_owned())),
                    }
                }
                if *has_extra {
                    values
                        .push((!extra.is_empty()).then(|| Value::Json(Cow::Owned(format!("{{{}}}", extra.join(","))))));
                }
                Ok(Value::Record(values.into_iter().map(|value| value.unwrap_or(Value::Null)).collect()))
            }
            (Shape::Plain(Type::Null), _) => Err(fault("is not null")),
            (Shape::Plain(Type::Bool), _) => Err(fault("is not true or false")),
            (Shape::Plain(Type::String), _) => Err(fault("is not a string")),
            (Shape::Plain(_), _) => Err(fault("is not a number")),
            (Shape::List(_), _) => Err(fault("is not an array")),
            (Shape::Map(_) | Shape::Record { .. }, _) => Err(fault("is not an object")),
        }
    }

    fn read_member<'a>(&self, name: &str, value: &Tree<'a>, is_repeated: bool) -> Result<Value<'a>, Fault> {
        let read =
            if is_repeated { Err((String::new(), "the property appears twice".into())) } else { self.read(value) };
        read.map_err(|(path, reason)| (format!(".{name}{path}"), reason))
    }
}

struct Planner<'a> {
    graph: &'a Graph,
    budget: Budget,
    columns: usize,
    /// The rules for the parts of each enclosing array and object.
    enclosing: Vec<Vec<RuleId>>,
}

impl Planner<'_> {
    /// The shape of a value that matches all of `nodes`.
    fn plan(&mut self, mut nodes: Vec<NodeId>) -> Shape {
        let graph = self.graph;
        let types = nodes.iter().fold(!0, |types, node| types & graph.types[*node]);
        let mut rules = Vec::new();
        // A union of null and one other branch is that branch.
        while !nodes.is_empty() {
            if self.budget.is_spent() {
                return JSON;
            }
            let added = graph.flatten(&std::mem::take(&mut nodes), &mut self.budget);
            for rule in &added {
                let Rule::Union { branches, .. } = &graph.rules[*rule] else { continue };
                let mut possible = branches.iter().filter(|branch| graph.types[**branch] & types & !NULL != 0);
                nodes.extend(possible.next().filter(|_| possible.next().is_none()));
            }
            rules.extend(added);
        }
        let has = |wanted: fn(&Rule) -> bool| rules.iter().any(|rule| wanted(&graph.rules[*rule]));
        let plain = |kind: Type| match rules.iter().find_map(|rule| graph.conversions.get(rule)) {
            Some(conversion) if conversion.reads(&kind) => Shape::Time(Box::new(Shape::Plain(kind)), *conversion),
            _ => Shape::Plain(kind),
        };
        match types & !NULL {
            0 => Shape::Plain(Type::Null),
            BOOLEAN => Shape::Plain(Type::Bool),
            STRING => plain(Type::String),
            INTEGER => plain(self.integer_type(&rules)),
            FRACTION | NUMBER => Shape::Plain(Type::Double),
            ARRAY => self.nested(&rules, Self::list),
            OBJECT => self.nested(&rules, Self::object),
            // Many schemas leave out "type": "object" at the top.
            types if types & OBJECT != 0 && self.enclosing.is_empty() && !has(declares_types) => {
                self.nested(&rules, Self::object)
            }
            _ => JSON,
        }
    }

    /// 64 bits with a sign, unless the schema's own bounds exceed that.
    fn integer_type(&self, rules: &[RuleId]) -> Type {
        let limits = |is_upper: bool| {
            rules.iter().filter_map(move |rule| match &self.graph.rules[*rule] {
                Rule::Assert(Assertion::Bound(bound)) if bound.is_upper == is_upper && bound.limit.is_integer() => {
                    let far = if bound.limit.is_positive() { i128::MAX } else { i128::MIN };
                    Some(bound.limit.to_integer().unwrap_or(far))
                }
                _ => None,
            })
        };
        // A generator that computes with doubles prints the ends of the 64-bit ranges up to this much too wide.
        let fits =
            |limit: Option<i128>, bits: u32| limit.is_none_or(|limit| limit.unsigned_abs() <= (1 << bits) + 1024);
        let (min, max) = (limits(false).max(), limits(true).min());
        if fits(min, 63) && fits(max, 63) {
            Type::Int64
        } else if min.is_some_and(|min| min >= 0) && fits(max, 64) {
            Type::UInt64
        } else {
            Type::Json
        }
    }

    fn nested(&mut self, rules: &[RuleId], plan: fn(&mut Self, &[RuleId]) -> Shape) -> Shape {
        let has_parts = |rule: &RuleId| matches!(self.graph.rules[*rule], Rule::Items { .. } | Rule::Properties(_));
        let rules: Vec<RuleId> = rules.iter().copied().filter(has_parts).collect();
        if self.enclosing.len() >= DEPTH_MAX / 2 || self.enclosing.contains(&rules) {
            return JSON;
        }
        self.enclosing.push(rules.clone());
        let shape = plan(self, &rules);
        self.enclosing.pop();
        shape
    }

    fn reserve(&mut self, columns: usize) -> bool {
        let fits = self.columns + columns <= Type::COLUMNS_MAX;
        self.columns += if fits { columns } else { 0 };
        fits
    }

    fn list(&mut self, rules: &[RuleId]) -> Shape {
        let items = rules.iter().filter_map(|rule| match &self.graph.rules[*rule] {
            Rule::Items { prefix, rest } if prefix.is_empty() => *rest,
            _ => None,
        });
        let items: Vec<NodeId> = items.collect();
        if items.is_empty() || !self.reserve(1) { JSON } else { Shape::List(Box::new(self.plan(items))) }
    }

    fn object(&mut self, rules: &[RuleId]) -> Shape {
        let graph = self.graph;
        let all: Vec<&Properties> = rules
            .iter()
            .filter_map(|rule| if let Rule::Properties(found) = &graph.rules[*rule] { Some(found) } else { None })
            .collect();
        let rests: Vec<NodeId> = all.iter().filter(|one| one.patterns.is_empty()).filter_map(|one| one.rest).collect();
        let mut declared = BTreeMap::<&str, (_, Vec<NodeId>)>::new();
        for (index, properties) in all.iter().enumerate() {
            for (name, property) in &properties.named {
                // The names that `unevaluatedProperties` repeats do not decide the order.
                let order = (properties.rest.is_some(), index, property.position);
                let (first, schemas) = declared.entry(name).or_insert((order, Vec::new()));
                *first = order.min(*first);
                schemas.push(property.schema);
            }
        }
        let has_extra = !rests.contains(&NOTHING);
        if declared.is_empty() {
            let is_map = has_extra && rests.iter().any(|rest| !graph.nodes[*rest].is_empty()) && self.reserve(1);
            return if is_map { Shape::Map(Box::new(self.plan(rests))) } else { JSON };
        }
        if !self.reserve(declared.len() + usize::from(has_extra)) {
            return JSON;
        }
        let mut declared = Vec::from_iter(declared);
        declared.sort_by_key(|(_, (order, _))| *order);
        let fields: Vec<_> =
            declared.into_iter().map(|(name, (_, nodes))| (name.to_owned(), self.plan(nodes))).collect();
        let positions = fields.iter().enumerate().map(|(index, (name, _))| (name.clone(), index)).collect();
        Shape::Record { fields, positions, has_extra }
    }
}

fn declares_types(rule: &Rule) -> bool {
    matches!(rule, Rule::Assert(Assertion::Types(_) | Assertion::Values(_)) | Rule::Union { .. })
}
