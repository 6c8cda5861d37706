//! Proves that a reader accepts every document that a writer accepts. What cannot be proved is an incompatibility.
//!
//! A [`Goal`] is proved rule by rule, and may add goals for its parts. A goal that appears again counts as proved,
//! which settles recursive schemas: each recursion passes through a property or an item, and documents are finite.

mod containers;
mod disjoint;
mod rules;
mod same;

use std::collections::{HashMap, HashSet, VecDeque};
use std::rc::Rc;

use super::graph::{
    ALL_TYPES, Assertion, BOOLEAN, Budget, Graph, NULL, NodeId, Rule, RuleId, Types, type_names, type_of,
};
use super::{JsonSchema, place_name};
use crate::Incompatibility;
use crate::json_tree::{Tree, excerpt};
use crate::limits::{DEPTH_MAX, INCOMPATIBILITIES_MAX};
use crate::scale::Scale;

/// For one comparison, in addition to a few readings of both schemas.
pub(super) const STEPS: usize = 10_000_000;
/// A goal is kept in memory, so it costs more than other steps.
const STEPS_PER_GOAL: usize = 50;

pub(super) fn compare(reader: &JsonSchema, writer: &JsonSchema, steps: usize) -> Vec<Incompatibility> {
    let size: usize = reader.graph.weights.iter().chain(&writer.graph.weights).sum();
    let mut comparison = Comparison::new(reader, writer, Budget(steps + 16 * size), 0);
    let mut work = Work::default();
    comparison.require(&mut work, &[writer.graph.root], reader.graph.root, "");
    comparison.run(&mut work, INCOMPATIBILITIES_MAX);
    if comparison.budget.is_spent() {
        return vec![too_complex("")];
    }
    let mut seen = HashSet::new();
    work.found.retain(|found| seen.insert(found.to_string()));
    work.found
}

fn too_complex(path: &str) -> Incompatibility {
    let message = "the reader and the writer have too many combinations to compare; change fewer anyOf and oneOf at \
                   once, or set the subject's compatibility to NONE for this version";
    Incompatibility::new("SCHEMA_TOO_COMPLEX", place_name(path), message)
}

/// The values of the writer that a goal is about.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Written {
    rules: Vec<RuleId>,
    types: Types,
    /// Each `oneOf` that was split, with the only branch that the values match.
    chosen: Vec<(RuleId, usize)>,
}

/// The claim that all of `written` obeys `rules`, which are some of those of the reader's `node`.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Goal {
    written: Written,
    node: NodeId,
    rules: Vec<RuleId>,
    may_split: bool,
}

#[derive(Default)]
struct Work {
    /// With their paths.
    goals: VecDeque<(Goal, String)>,
    found: Vec<Incompatibility>,
}

impl Work {
    fn report(&mut self, rule: &'static str, path: &str, message: impl Into<String>) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            self.found.push(Incompatibility::new(rule, place_name(path), message));
        }
    }
}

struct Comparison<'a> {
    reader: &'a JsonSchema,
    writer: &'a JsonSchema,
    budget: Budget,
    /// Attempts within attempts.
    depth: usize,
    assumed: HashSet<Rc<Goal>>,
    /// `assumed` in order, so that a failed attempt can withdraw its part.
    assumed_order: Vec<Rc<Goal>>,
    failed: HashMap<Goal, Incompatibility>,
    /// By the writer's node and the reader's.
    same: HashMap<(NodeId, NodeId), bool>,
}

impl<'a> Comparison<'a> {
    fn new(reader: &'a JsonSchema, writer: &'a JsonSchema, budget: Budget, depth: usize) -> Comparison<'a> {
        let (assumed, assumed_order, failed, same) = Default::default();
        Comparison { reader, writer, budget, depth, assumed, assumed_order, failed, same }
    }

    fn graphs(&self) -> (&'a Graph, &'a Graph) {
        (&self.writer.graph, &self.reader.graph)
    }

    fn rules<'w>(&self, written: &'w Written) -> impl Iterator<Item = &'a Rule> + Clone + use<'a, 'w> {
        let writer = self.graphs().0;
        written.rules.iter().map(move |rule| &writer.rules[*rule])
    }

    /// The values of `types` that match all of the writer's `nodes`.
    fn written(&mut self, nodes: &[NodeId], types: Types) -> Written {
        self.narrowed(&Written { rules: Vec::new(), types, chosen: Vec::new() }, nodes)
    }

    fn narrowed(&mut self, written: &Written, nodes: &[NodeId]) -> Written {
        let mut narrowed = written.clone();
        narrowed.rules.extend(self.writer.graph.flatten(nodes, &mut self.budget));
        narrowed.rules.sort_unstable();
        narrowed.rules.dedup();
        narrowed.types = nodes.iter().fold(written.types, |types, node| types & self.writer.graph.types[*node]);
        self.budget.spend(1 + narrowed.rules.len() + narrowed.chosen.len());
        narrowed
    }

    fn goal(&mut self, written: Written, node: NodeId) -> Goal {
        Goal { written, node, rules: self.reader.graph.flatten(&[node], &mut self.budget), may_split: true }
    }

    fn add(&mut self, work: &mut Work, goal: Goal, path: &str) {
        if self.budget.spend(STEPS_PER_GOAL + goal.rules.len() + goal.written.rules.len()) {
            work.goals.push_back((goal, excerpt(path).into_owned()));
        }
    }

    /// Adds the goal that the reader's `node` accepts the values that match all of the writer's `nodes`.
    fn require(&mut self, work: &mut Work, nodes: &[NodeId], node: NodeId, path: &str) {
        if !self.budget.is_spent() && !nodes.iter().any(|written| self.are_same(*written, node)) {
            let written = self.written(nodes, ALL_TYPES);
            self.require_of(work, written, node, path);
        }
    }

    fn require_of(&mut self, work: &mut Work, written: Written, node: NodeId, path: &str) {
        let goal = self.goal(written, node);
        self.add(work, goal, path);
    }

    fn run(&mut self, work: &mut Work, found_max: usize) {
        while work.found.len() < found_max
            && !self.budget.is_spent()
            && let Some((goal, path)) = work.goals.pop_front()
        {
            let goal = Rc::new(goal);
            if self.assumed.insert(goal.clone()) {
                self.assumed_order.push(goal.clone());
                self.prove(work, &goal, &path);
            }
        }
    }

    /// Proves a goal that has alternatives, with all of its parts.
    fn attempt(&mut self, goal: Goal, path: &str) -> Result<(), Incompatibility> {
        if let Some(found) = self.failed.get(&goal) {
            return Err(found.clone());
        }
        if self.depth >= DEPTH_MAX {
            return Err(too_complex(path));
        }
        let (mark, mut work) = (self.assumed_order.len(), Work::default());
        self.add(&mut work, goal.clone(), path);
        self.depth += 1;
        self.run(&mut work, 1);
        self.depth -= 1;
        let Some(found) = work.found.into_iter().next() else { return Ok(()) };
        for withdrawn in self.assumed_order.drain(mark..) {
            self.assumed.remove(&withdrawn);
        }
        self.budget.spend(STEPS_PER_GOAL);
        self.failed.insert(goal, found.clone());
        Err(found)
    }

    fn covers(&mut self, written: &Written, node: NodeId, path: &str) -> Result<(), Incompatibility> {
        let goal = self.goal(written.clone(), node);
        self.attempt(goal, path)
    }

    fn prove(&mut self, work: &mut Work, goal: &Goal, path: &str) {
        let ((writer, reader), written) = (self.graphs(), &goal.written);
        self.budget.spend(written.rules.iter().map(|rule| writer.weights[*rule]).sum());
        if let Some((own, written)) = self.changed_unit(&written.rules, &goal.rules) {
            let (rule, message) = own.describe_change(written);
            return work.report(rule, path, message);
        }
        let mut rules = goal.rules.clone();
        rules.retain(|rule| {
            self.budget.spend(reader.weights[*rule])
                && reader.rules[*rule].applies_to() & written.types != 0
                && !written.rules.iter().any(|own| self.are_same_rules(*own, *rule))
        });
        if rules.is_empty() {
            return;
        }
        if let Some(values) = self.values(written) {
            return self.prove_values(work, &values, goal.node, &rules, path);
        }
        let union = written.rules.iter().find_map(|rule| match &writer.rules[*rule] {
            Rule::Union { branches, is_exclusive } if goal.may_split => Some((*rule, branches, *is_exclusive)),
            _ => None,
        });
        let Some((union, branches, is_exclusive)) = union else {
            let refused = written.types & !reader.types[goal.node];
            if refused != 0 {
                return report_types(work, refused, path);
            }
            for rule in rules {
                if !self.budget.is_spent() {
                    self.prove_rule(work, goal, rule, path);
                }
            }
            return;
        };
        // The writer's other rules often suffice, and splitting many unions is exponential.
        if written.rules.len() > 1 && self.attempt(Goal { may_split: false, ..goal.clone() }, path).is_ok() {
            return;
        }
        let mut others = written.clone();
        others.rules.retain(|rule| *rule != union);
        for (index, branch) in branches.iter().enumerate() {
            if self.budget.is_spent() {
                return;
            }
            let mut written = self.narrowed(&others, &[*branch]);
            written.chosen.extend(is_exclusive.then_some((union, index)));
            self.add(work, Goal { written, node: goal.node, rules: rules.clone(), may_split: true }, path);
        }
    }

    /// The reader's unit and the writer's, if Connect's titles of these rules name different ones.
    fn changed_unit(&self, written: &[RuleId], read: &[RuleId]) -> Option<(Scale, Scale)> {
        let unit = |graph: &Graph, rules: &[RuleId]| rules.iter().find_map(|rule| graph.scales.get(rule).copied());
        Some((unit(&self.reader.graph, read)?, unit(&self.writer.graph, written)?)).filter(|(own, other)| own != other)
    }

    /// A list that contains all of `written`, if there is one.
    fn values(&self, written: &Written) -> Option<Vec<&'a str>> {
        let mut lists = self.rules(written).filter_map(|rule| match rule {
            Rule::Assert(Assertion::Values(values)) => Some(values),
            _ => None,
        });
        let mut values: Vec<&str> = match lists.next() {
            Some(first) => first.iter().map(String::as_str).collect(),
            None if written.types & !(NULL | BOOLEAN) == 0 => vec!["null", "true", "false"],
            None => return None,
        };
        values.retain(|value| type_of(value) & written.types != 0);
        lists.for_each(|list| values.retain(|value| list.contains(*value)));
        Some(values)
    }

    fn prove_values(&mut self, work: &mut Work, values: &[&str], node: NodeId, rules: &[RuleId], path: &str) {
        if let Some(value) = values.iter().find(|value| self.accepts(node, rules, value) != Some(true)) {
            let message = format!("the writer allows {} and the reader does not; keep that value", excerpt(value));
            work.report("VALUE_REMOVED", path, message);
        }
    }

    /// Whether `value` obeys `rules`, which are some of those of the reader's `node`. `None` if that is unknown.
    fn accepts(&mut self, node: NodeId, rules: &[RuleId], value: &str) -> Option<bool> {
        self.budget.spend(rules.len() * (1 + value.len() / 64)).then_some(())?;
        let (kind, mut is_decided) = (type_of(value), true);
        for rule in rules.iter().map(|rule| &self.reader.graph.rules[*rule]) {
            match rule {
                _ if rule.applies_to() & kind == 0 => {}
                Rule::Assert(Assertion::Values(values)) if values.contains(value) => {}
                Rule::Assert(Assertion::Values(_) | Assertion::Types(_)) => return Some(false),
                _ => is_decided = false,
            }
        }
        if is_decided {
            return Some(true);
        }
        // A step of validation can hold an error in memory.
        let allowed = (self.budget.0 / 8).min(super::VALIDATION_STEPS);
        let mut budget = Budget(allowed);
        let verdict = self.reader.validate(node, &Tree::parse(value).ok()?, &mut budget);
        self.budget.spend(STEPS_PER_GOAL + value.len() + 2 * (allowed - budget.0));
        verdict.ok().filter(|verdict| verdict.is_exact).map(|verdict| verdict.fault.is_none())
    }
}

fn report_types(work: &mut Work, refused: Types, path: &str) {
    let message = if refused == ALL_TYPES {
        "the writer allows a value here and the reader allows none; keep allowing it".to_owned()
    } else {
        let names = type_names(refused).join(", ");
        format!("the writer allows {names} and the reader does not; add that to the reader's types")
    };
    work.report("TYPE_NARROWED", path, message);
}
