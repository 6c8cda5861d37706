//! The proof of the reader's rules for the parts of arrays and objects.

use std::collections::BTreeSet;

use super::rules::report_added;
use super::{Comparison, Work, Written};
use crate::json::graph::{ALL_TYPES, ARRAY, Assertion, Count, NodeId, OBJECT, Properties, Rule, STRING, Types};
use crate::json::pattern::are_disjoint;
use crate::json_tree::{excerpt, quoted};

impl<'a> Comparison<'a> {
    pub(super) fn required(&mut self, written: &Written) -> BTreeSet<&'a str> {
        let mut required = BTreeSet::new();
        for rule in self.rules(written) {
            if let Rule::Assert(Assertion::Required(names)) = rule {
                self.budget.spend(names.len());
                required.extend(names.iter().map(String::as_str));
            }
        }
        required
    }

    /// The limits of the length of a value of the type `of`.
    pub(super) fn count(&mut self, written: &Written, of: Types) -> Count {
        let min = if of == OBJECT { self.required(written).len() as u64 } else { 0 };
        self.rules(written).fold(Count { min, max: u64::MAX }, |count, rule| {
            let at_most = |max: usize| Count { min: 0, max: max as u64 };
            let own = match rule {
                Rule::Assert(Assertion::Count(counted, own)) if *counted == of => *own,
                Rule::Items { prefix, rest } if of == ARRAY && self.is_closed(*rest) => at_most(prefix.len()),
                Rule::Properties(own) if of == OBJECT && self.has_fixed_names(own) => at_most(own.named.len()),
                _ => count,
            };
            Count { min: count.min.max(own.min), max: count.max.min(own.max) }
        })
    }

    fn is_closed(&self, writers_rest: Option<NodeId>) -> bool {
        writers_rest.is_some_and(|rest| self.writer.graph.types[rest] == 0)
    }

    fn has_fixed_names(&self, writers: &Properties) -> bool {
        writers.patterns.is_empty() && self.is_closed(writers.rest)
    }

    fn all_properties(&self, written: &Written) -> Vec<&'a Properties> {
        self.rules(written).filter_map(|rule| if let Rule::Properties(own) = rule { Some(own) } else { None }).collect()
    }

    /// The writer's subschemas that are certain to apply to a property.
    pub(super) fn property(&mut self, written: &Written, name: &str) -> Vec<NodeId> {
        if !self.budget.spend(written.rules.len()) {
            return Vec::new();
        }
        let all = self.all_properties(written).into_iter();
        all.flat_map(|own| self.writer.graph.schemas_for(own, name, false, &mut self.budget)).collect()
    }

    /// Whether the writer's `nodes` allow any value, and the reader's `node` refuses some type.
    fn constrains_open(&self, nodes: &[NodeId], node: NodeId) -> bool {
        nodes.iter().all(|own| self.writer.graph.nodes[*own].is_empty()) && self.reader.graph.types[node] != ALL_TYPES
    }

    /// Whether the writer's `nodes` allow some value, and the reader's `node` none.
    fn forbids(&self, nodes: &[NodeId], node: NodeId) -> bool {
        let types = nodes.iter().fold(ALL_TYPES, |types, own| types & self.writer.graph.types[*own]);
        types != 0 && self.reader.graph.types[node] == 0
    }

    pub(super) fn prove_items(
        &mut self,
        work: &mut Work,
        written: &Written,
        prefix: &[NodeId],
        rest: Option<NodeId>,
        path: &str,
    ) {
        let all = self.rules(written).filter_map(|rule| match rule {
            Rule::Items { prefix, rest } => Some((prefix, *rest)),
            _ => None,
        });
        let all: Vec<_> = all.collect();
        let positions = all.iter().map(|(own, _)| own.len()).fold(prefix.len(), usize::max);
        let length_max = self.count(written, ARRAY).max;
        for index in (0..=positions).take_while(|index| (*index as u64) < length_max) {
            let Some(node) = prefix.get(index).copied().or(rest) else { break };
            if !self.budget.spend(1 + all.len()) {
                return;
            }
            let own: Vec<NodeId> = all.iter().filter_map(|(own, rest)| own.get(index).copied().or(*rest)).collect();
            let path = if index < positions { format!("{path}[{index}]") } else { format!("{path}[]") };
            if self.forbids(&own, node) {
                let message = "the writer allows an item here and the reader does not; keep allowing it";
                work.report("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", &path, message);
            } else if self.constrains_open(&own, node) {
                let message = "the writer allows any item here and the reader only some; leave it without a type";
                work.report("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", &path, message);
            } else {
                self.require(work, &own, node, &path);
            }
        }
    }

    pub(super) fn prove_contains(
        &mut self,
        work: &mut Work,
        written: &Written,
        node: NodeId,
        count: Count,
        path: &str,
    ) {
        let has_no_max = self.count(written, ARRAY).max <= count.max;
        let is_implied = self.rules(written).any(|rule| match rule {
            Rule::Contains(own, own_count) if own_count.min >= count.min && has_no_max => {
                let items = self.written(&[*own], ALL_TYPES);
                self.covers(&items, node, path).is_ok()
            }
            Rule::Contains(own, own_count) => {
                own_count.min >= count.min && own_count.max <= count.max && self.are_same(*own, node)
            }
            _ => false,
        });
        if !(is_implied || count.min == 0 && has_no_max) {
            report_added(work, "CONTAINS_CHANGED", path, "this \"contains\"");
        }
    }

    pub(super) fn prove_properties(&mut self, work: &mut Work, written: &Written, read: &Properties, path: &str) {
        let all = self.all_properties(written);
        let declared: BTreeSet<&String> = all.iter().flat_map(|own| own.named.keys()).collect();
        self.budget.spend(declared.len());
        for name in read.named.keys().chain(declared.iter().copied().filter(|name| !read.named.contains_key(*name))) {
            if self.budget.is_spent() {
                return;
            }
            let (own, path) = (self.property(written, name), format!("{path}.{}", excerpt(name)));
            for node in self.reader.graph.schemas_for(read, name, true, &mut self.budget) {
                if self.forbids(&own, node) {
                    let message = "the writer allows this property and the reader does not; keep it as an optional one";
                    work.report("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", &path, message);
                } else if !declared.contains(name) && self.constrains_open(&own, node) {
                    let message = "the writer allows undeclared properties, so its records may hold any value here; \
                                   give the property no type, use \"additionalProperties\": false from the first \
                                   version on, or choose another compatibility level";
                    work.report("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", &path, message);
                } else {
                    self.require(work, &own, node, &path);
                }
            }
        }
        // Each of the writer's rules holds alone, so the most restrictive one serves for the undeclared names.
        let rank = |own: &&Properties| (self.is_closed(own.rest), own.rest.is_some(), own.patterns.len());
        let open = Properties::default();
        self.prove_undeclared(work, all.into_iter().max_by_key(rank).unwrap_or(&open), read, path);
    }

    fn prove_undeclared(&mut self, work: &mut Work, own: &Properties, read: &Properties, path: &str) {
        let (writer, reader) = self.graphs();
        let own_patterns = || own.patterns.iter().map(|(pattern, node)| (&writer.patterns[*pattern], *node));
        let cost = own_patterns().map(|(pattern, _)| 1 + pattern.len() / 16).sum::<usize>();
        for (pattern, node) in read.patterns.iter().map(|(pattern, node)| (&reader.patterns[*pattern], *node)) {
            if !self.budget.spend(cost + own.patterns.len() * (pattern.len() / 16)) {
                return;
            }
            let path = format!("{path}./{}/", excerpt(pattern));
            if let Some((_, same)) = own_patterns().find(|(own, _)| *own == pattern) {
                self.require(work, &[same], node, &path);
                continue;
            }
            for (_, overlapping) in own_patterns().filter(|(own, _)| !are_disjoint(own, pattern)) {
                self.require(work, &[overlapping], node, &path);
            }
            self.prove_rest(work, own.rest, node, &path);
        }
        let Some(rest) = read.rest else { return };
        let kept: BTreeSet<&String> = read.patterns.iter().map(|(pattern, _)| &reader.patterns[*pattern]).collect();
        for (pattern, node) in own_patterns().filter(|(pattern, _)| !kept.contains(pattern)) {
            self.prove_rest(work, Some(node), rest, &format!("{path}./{}/", excerpt(pattern)));
        }
        self.prove_rest(work, own.rest, rest, &format!("{path}.*"));
    }

    fn prove_rest(&mut self, work: &mut Work, own: Option<NodeId>, node: NodeId, path: &str) {
        if self.forbids(own.as_slice(), node) || self.constrains_open(own.as_slice(), node) {
            let message = "the reader refuses undeclared properties that the writer allows; keep the writer's \
                           additionalProperties and patternProperties";
            work.report("ADDITIONAL_PROPERTIES_NARROWED", path, message);
        } else {
            self.require(work, own.as_slice(), node, path);
        }
    }

    pub(super) fn prove_names(&mut self, work: &mut Work, written: &Written, node: NodeId, path: &str) {
        let own = self.rules(written).filter_map(|rule| if let Rule::Names(own) = rule { Some(*own) } else { None });
        let names = self.written(&Vec::from_iter(own), STRING);
        if self.covers(&names, node, path).is_ok() {
            return;
        }
        let rules = self.reader.graph.flatten(&[node], &mut self.budget);
        let fixed = self.all_properties(written).into_iter().find(|own| self.has_fixed_names(own));
        if !fixed
            .is_some_and(|own| own.named.keys().all(|name| self.accepts(node, &rules, &quoted(name)) == Some(true)))
        {
            report_added(work, "PROPERTY_NAMES_NARROWED", path, "these propertyNames");
        }
    }
}
