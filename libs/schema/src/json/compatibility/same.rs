//! Finds the parts that are unchanged apart from annotations, however large or recursive they are.

use std::collections::HashSet;

use super::Comparison;
use crate::json::graph::{NodeId, PatternId, Rule, RuleId};

impl Comparison<'_> {
    pub(super) fn are_same_rules(&mut self, written: RuleId, read: RuleId) -> bool {
        self.child_pairs(written, read).is_some_and(|mut pairs| pairs.all(|(a, b)| self.are_same(a, b)))
    }

    pub(super) fn are_same(&mut self, written: NodeId, read: NodeId) -> bool {
        self.budget.spend(1);
        if let Some(known) = self.same.get(&(written, read)) {
            return *known;
        }
        // Each pair has the index of the pair that led to it.
        let mut pairs: Vec<((NodeId, NodeId), Option<usize>)> = vec![((written, read), None)];
        let mut seen = HashSet::from([(written, read)]);
        let mut next = 0;
        while let Some(&(pair, _)) = pairs.get(next) {
            let children = match self.same.get(&pair) {
                Some(known) => known.then(Vec::new),
                None => self.node_pairs(pair),
            };
            let Some(children) = children else {
                let differing = std::iter::successors(Some(next), |index| pairs[*index].1);
                self.same.extend(differing.map(|index| (pairs[index].0, false)));
                return false;
            };
            pairs.extend(children.into_iter().filter(|child| seen.insert(*child)).map(|child| (child, Some(next))));
            next += 1;
        }
        self.same.extend(pairs.into_iter().map(|(pair, _)| (pair, true)));
        true
    }

    /// The subschemas that must be the same for the nodes to be. `None` if the nodes themselves differ.
    fn node_pairs(&mut self, (written, read): (NodeId, NodeId)) -> Option<Vec<(NodeId, NodeId)>> {
        let (written, read) = (self.writer.graph.nodes[written].clone(), self.reader.graph.nodes[read].clone());
        (self.budget.spend(8) && written.len() == read.len()).then_some(())?;
        let mut pairs = Vec::new();
        for (written, read) in written.zip(read) {
            pairs.extend(self.child_pairs(written, read)?);
        }
        Some(pairs)
    }

    fn child_pairs(&mut self, written: RuleId, read: RuleId) -> Option<impl Iterator<Item = (NodeId, NodeId)> + use<>> {
        self.changed_unit(&[written], &[read]).is_none().then_some(())?;
        let (writer, reader) = self.graphs();
        self.budget.spend(writer.weights[written].min(reader.weights[read])).then_some(())?;
        let (written, read) = (&writer.rules[written], &reader.rules[read]);
        let same_pattern = |a: PatternId, b: PatternId| writer.patterns[a] == reader.patterns[b];
        let is_alike = match (written, read) {
            (Rule::Assert(a), Rule::Assert(b)) => a == b,
            (Rule::Pattern(a), Rule::Pattern(b)) => same_pattern(*a, *b),
            (Rule::Items { prefix: a, rest: a_rest }, Rule::Items { prefix: b, rest: b_rest }) => {
                a.len() == b.len() && a_rest.is_some() == b_rest.is_some()
            }
            (Rule::Contains(_, a), Rule::Contains(_, b)) => a == b,
            (Rule::Properties(a), Rule::Properties(b)) => {
                a.named.keys().eq(b.named.keys())
                    && a.rest.is_some() == b.rest.is_some()
                    && a.patterns.len() == b.patterns.len()
                    && a.patterns.iter().zip(&b.patterns).all(|(a, b)| same_pattern(a.0, b.0))
            }
            (Rule::Dependency(a, _), Rule::Dependency(b, _)) => a == b,
            (Rule::Union { branches: a, is_exclusive: a_is }, Rule::Union { branches: b, is_exclusive: b_is }) => {
                a.len() == b.len() && a_is == b_is
            }
            (Rule::Unevaluated { of: a, .. }, Rule::Unevaluated { of: b, .. }) => a == b,
            (Rule::Names(_), Rule::Names(_))
            | (Rule::Also(_), Rule::Also(_))
            | (Rule::Not(_), Rule::Not(_))
            | (Rule::If(_), Rule::If(_)) => true,
            _ => false,
        };
        is_alike.then(|| written.children().into_iter().zip(read.children()))
    }
}
