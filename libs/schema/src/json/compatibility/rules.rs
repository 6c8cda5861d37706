//! The proof of one rule of the reader: assertions and combinations.

use super::{Comparison, Goal, Work, Written, report_types, too_complex};
use crate::json::build::{bound_keyword, count_keywords};
use crate::json::graph::{ARRAY, Assertion, Bound, Budget, FRACTION, NodeId, OBJECT, Rule, RuleId, Types};
use crate::json::number::Number;
use crate::json_tree::excerpt;
use crate::limits::DEPTH_MAX;

impl Comparison<'_> {
    /// No rule of the writer is the same as `rule`.
    pub(super) fn prove_rule(&mut self, work: &mut Work, goal: &Goal, rule: RuleId, path: &str) {
        let (reader, written) = (self.graphs().1, &goal.written);
        self.budget.spend(written.rules.len());
        match &reader.rules[rule] {
            Rule::Assert(assertion) => self.prove_assertion(work, written, assertion, path),
            Rule::Pattern(pattern) => {
                let what = format!("the pattern {}", excerpt(&reader.patterns[*pattern]));
                report_added(work, "PATTERN_CHANGED", path, &what);
            }
            Rule::Items { prefix, rest } => self.prove_items(work, written, prefix, *rest, path),
            Rule::Contains(node, count) => self.prove_contains(work, written, *node, *count, path),
            Rule::Properties(properties) => self.prove_properties(work, written, properties, path),
            Rule::Names(node) => self.prove_names(work, written, *node, path),
            Rule::Dependency(name, node) => self.prove_dependency(work, written, name, *node, path),
            Rule::Also(node) => self.require_of(work, written.clone(), *node, path),
            Rule::Union { branches, is_exclusive } => {
                self.prove_union(work, written, branches, *is_exclusive, path);
            }
            Rule::Not(node) => {
                if !self.excludes(written, *node) && !self.is_refused_by_not(written, *node) {
                    let message = "the reader's \"not\" refuses values that the writer allows; remove or narrow it";
                    work.report("NOT_EXTENDED", path, message);
                }
            }
            Rule::If(nodes) => self.prove_condition(work, written, *nodes, path),
            Rule::Unevaluated { schema, .. } if reader.nodes[*schema].is_empty() => {}
            Rule::Unevaluated { of, .. } => {
                let keyword = if *of == ARRAY { "unevaluatedItems" } else { "unevaluatedProperties" };
                let message = format!(
                    "the reader has {keyword} and differs from the writer, which cannot be compared; \
                     leave this part unchanged, or remove {keyword}"
                );
                work.report("UNEVALUATED_CHANGED", path, message);
            }
        }
    }

    fn prove_assertion(&mut self, work: &mut Work, written: &Written, assertion: &Assertion, path: &str) {
        let mut own =
            self.rules(written).filter_map(|rule| if let Rule::Assert(own) = rule { Some(own) } else { None });
        match assertion {
            Assertion::Types(types) => report_types(work, written.types & !types, path),
            Assertion::Values(_) => report_added(work, "ENUM_ADDED", path, "enum or const"),
            Assertion::Bound(bound) => {
                if !own.any(|own| matches!(own, Assertion::Bound(own) if implies(own, bound, written.types))) {
                    report_limit(work, "RANGE_NARROWED", path, bound_keyword(bound), &bound.limit);
                }
            }
            Assertion::MultipleOf(divisor) => {
                let one = Number::parse("1").filter(|_| written.types & FRACTION == 0);
                if !one.is_some_and(|one| one.is_multiple_of(divisor))
                    && !own.any(|own| matches!(own, Assertion::MultipleOf(own) if own.is_multiple_of(divisor)))
                {
                    report_limit(work, "MULTIPLE_CHANGED", path, "multipleOf", divisor);
                }
            }
            Assertion::Count(of, count) => {
                let (own, (min, max)) = (self.count(written, *of), count_keywords(*of));
                if own.min < count.min {
                    report_limit(work, "SIZE_NARROWED", path, min, &count.min);
                }
                if own.max > count.max {
                    report_limit(work, "SIZE_NARROWED", path, max, &count.max);
                }
            }
            Assertion::Format(format) => report_added(work, "FORMAT_CHANGED", path, &format!("the format {format}")),
            Assertion::Unique if self.count(written, ARRAY).max <= 1 => {}
            Assertion::Unique => report_added(work, "UNIQUE_ITEMS_ADDED", path, "uniqueItems"),
            Assertion::Required(names) => {
                let required = self.required(written);
                for name in names.iter().filter(|name| !required.contains(name.as_str())) {
                    let message = "the reader requires this property and the writer does not; make it optional";
                    work.report("REQUIRED_PROPERTY_ADDED", &format!("{path}.{name}"), message);
                }
            }
            Assertion::MetaSchema(name) => {
                report_added(work, "REFERENCE_ADDED", path, &format!("a $ref to {}", excerpt(name)));
            }
        }
    }

    fn prove_union(&mut self, work: &mut Work, written: &Written, branches: &[NodeId], is_exclusive: bool, path: &str) {
        let possible: Vec<NodeId> = branches.iter().copied().filter(|node| !self.excludes(written, *node)).collect();
        if let [only] = possible[..] {
            return self.require_of(work, written.clone(), only, path);
        }
        let mut closest = None;
        for branch in possible.iter().filter(|_| !is_exclusive) {
            match self.covers(written, *branch, path) {
                Ok(()) => return,
                Err(found) => _ = closest.get_or_insert(found),
            }
        }
        if !written.types.is_power_of_two() && !possible.is_empty() {
            for types in (0..Types::BITS).map(|bit| written.types & 1 << bit).filter(|types| *types != 0) {
                self.prove_union(work, &Written { types, ..written.clone() }, &possible, is_exclusive, path);
            }
        } else if is_exclusive && !possible.is_empty() {
            let message = "a value of the writer may match several branches of the reader's oneOf; use anyOf, or give \
                           each branch a type and a required property with its own const";
            work.report("ONE_OF_BRANCHES_OVERLAP", path, message);
        } else if closest.as_ref().is_some_and(|found| found.rule == too_complex(path).rule) {
            work.found.extend(closest);
        } else {
            let detail = closest.map(|found| format!(" (the first fails with {} at {})", found.rule, found.path));
            let message = format!(
                "no branch of the reader accepts all that the writer allows{}; keep a branch for those values",
                detail.unwrap_or_default()
            );
            work.report("BRANCH_REMOVED", path, message);
        }
    }

    /// Whether a `not` of the writer refuses all that the reader's `node` accepts.
    fn is_refused_by_not(&mut self, written: &Written, node: NodeId) -> bool {
        self.rules(written).any(|rule| {
            let Rule::Not(refused) = rule else { return false };
            if self.depth >= DEPTH_MAX || self.budget.is_spent() {
                return false;
            }
            let mut reverse = Comparison::new(self.writer, self.reader, Budget(self.budget.0), self.depth + 1);
            let values = reverse.written(&[node], written.types);
            let is_covered = reverse.covers(&values, *refused, "").is_ok();
            self.budget = reverse.budget;
            is_covered
        })
    }

    fn prove_condition(&mut self, work: &mut Work, written: &Written, nodes: [NodeId; 3], path: &str) {
        let [condition, then, otherwise] = nodes;
        let own = self.rules(written).find_map(|rule| match rule {
            Rule::If([own, then, otherwise]) if self.are_same(*own, condition) => Some([*own, *then, *otherwise]),
            _ => None,
        });
        if !self.excludes(written, condition) {
            let matching = self.narrowed(written, own.as_ref().map_or(&[], |own| &own[..2]));
            self.require_of(work, matching, then, path);
        }
        if !self.reader.graph.nodes[otherwise].is_empty() && self.covers(written, condition, path).is_err() {
            let others = self.narrowed(written, own.as_ref().map_or(&[], |own| &own[2..]));
            self.require_of(work, others, otherwise, path);
        }
    }

    fn prove_dependency(&mut self, work: &mut Work, written: &Written, name: &str, node: NodeId, path: &str) {
        let values = self.property(written, name);
        if values.iter().any(|value| self.writer.graph.types[*value] == 0) {
            return;
        }
        let own = self.rules(written).filter_map(|rule| match rule {
            Rule::Dependency(own, node) if own == name => Some(*node),
            _ => None,
        });
        let with_property = self.narrowed(&Written { types: OBJECT, ..written.clone() }, &Vec::from_iter(own));
        if let Err(found) = self.covers(&with_property, node, path) {
            let message = format!(
                "the reader demands more than the writer of an object with this property ({} at {}); \
                 remove or relax the dependency",
                found.rule, found.path
            );
            work.report("DEPENDENCY_ADDED", &format!("{path}.{name}"), message);
        }
    }
}

/// Whether each number of `types` within `own` is within `bound`.
pub(super) fn implies(own: &Bound, bound: &Bound, types: Types) -> bool {
    let last_integer = |bound: &Bound| {
        let inward = if bound.is_upper { -1 } else { 1 };
        bound.limit.to_integer()?.checked_add(if bound.is_exclusive { inward } else { 0 })
    };
    let order = match (last_integer(own), last_integer(bound)) {
        (Some(own), Some(other)) if types & FRACTION == 0 => own.cmp(&other),
        _ if own.limit == bound.limit => {
            return own.is_upper == bound.is_upper && own.is_exclusive >= bound.is_exclusive;
        }
        _ => own.limit.cmp(&bound.limit),
    };
    own.is_upper == bound.is_upper && if bound.is_upper { order.is_le() } else { order.is_ge() }
}

pub(super) fn report_added(work: &mut Work, rule: &'static str, path: &str, what: &str) {
    work.report(rule, path, format!("the reader has {what} and the writer does not; remove it, or keep the writer's"));
}

fn report_limit(work: &mut Work, rule: &'static str, path: &str, keyword: &str, limit: &dyn std::fmt::Display) {
    let message =
        format!("the reader's {keyword} of {limit} refuses values that the writer allows; remove or relax it");
    work.report(rule, path, message);
}
