//! Proves that a subschema of the reader accepts none of the writer's values, for `oneOf`, `not` and `if`.

use super::rules::implies;
use super::{Comparison, Written};
use crate::json::graph::{ALL_TYPES, Assertion, Bound, NUMBER, NodeId, OBJECT, Rule, RuleId};

/// Levels of properties and unions that are searched for a difference.
const LEVELS: usize = 5;

impl Comparison<'_> {
    pub(super) fn excludes(&mut self, written: &Written, node: NodeId) -> bool {
        self.excludes_within(written, node, LEVELS) || self.is_other_branch(written, node)
    }

    /// Whether `node` is the same as a branch of a `oneOf` of the writer that the values do not match.
    fn is_other_branch(&mut self, written: &Written, node: NodeId) -> bool {
        let writer = self.graphs().0;
        written.chosen.iter().any(|&(union, chosen)| {
            let mut branches = writer.rules[union].in_place().iter().enumerate();
            !self.budget.is_spent() && branches.any(|(index, branch)| index != chosen && self.are_same(*branch, node))
        })
    }

    fn excludes_within(&mut self, written: &Written, node: NodeId, levels: usize) -> bool {
        let (writer, reader) = self.graphs();
        let types = written.types & reader.types[node];
        if types == 0 {
            return true;
        }
        if levels == 0 || !self.budget.spend(1 + written.rules.iter().map(|rule| writer.weights[*rule]).sum::<usize>())
        {
            return false;
        }
        let (written, rules) = (&Written { types, ..written.clone() }, reader.flatten(&[node], &mut self.budget));
        if let Some(values) = self.values(written) {
            return values.iter().all(|value| self.accepts(node, &rules, value) == Some(false));
        }
        let refuses_all = |rule: &RuleId| match &reader.rules[*rule] {
            _ if !self.budget.spend(written.rules.len()) => false,
            Rule::Assert(Assertion::Bound(bound)) if types & !NUMBER == 0 => {
                let outside =
                    Bound { is_upper: !bound.is_upper, is_exclusive: !bound.is_exclusive, limit: bound.limit.clone() };
                self.rules(written)
                    .any(|own| matches!(own, Rule::Assert(Assertion::Bound(own)) if implies(own, &outside, types)))
            }
            Rule::Assert(Assertion::Count(of, count)) if types == *of => {
                let own = self.count(written, *of);
                own.max < count.min || own.min > count.max
            }
            Rule::Union { branches, .. } => {
                branches.iter().all(|branch| self.excludes_within(written, *branch, levels - 1))
            }
            _ => false,
        };
        rules.iter().any(refuses_all) || types == OBJECT && self.has_distinct_property(written, &rules, levels - 1)
    }

    /// Whether one side requires a property for which the sides have no value in common.
    fn has_distinct_property(&mut self, written: &Written, rules: &[RuleId], levels: usize) -> bool {
        let reader = self.graphs().1;
        let rules = || rules.iter().map(|rule| &reader.rules[*rule]);
        let mut required = self.required(written);
        for rule in rules() {
            if let Rule::Assert(Assertion::Required(names)) = rule {
                required.extend(names.iter().map(String::as_str));
            }
        }
        required.into_iter().any(|name| {
            if !self.budget.spend(rules().len()) {
                return false;
            }
            let own = self.property(written, name);
            let values = self.written(&own, ALL_TYPES);
            values.types == 0
                || rules().any(|rule| {
                    let Rule::Properties(read) = rule else { return false };
                    let nodes = reader.schemas_for(read, name, false, &mut self.budget);
                    nodes.into_iter().any(|node| self.excludes_within(&values, node, levels))
                })
        })
    }
}
