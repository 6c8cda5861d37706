//! The [`Hint`] of a schema: its unions, the names of their possible branches, and Connect's decimals and times.

use std::collections::HashMap;
use std::sync::Arc;

use super::model::{Content, Id, Model, Node, split_name};
use crate::Type;
use crate::columns::conversion::Conversion;
use crate::columns::hint::{Hint, Meaning, Number, PRECISION_MAX};

/// `kind` is the type of the model's records.
pub(super) fn of(model: &Model, kind: &Type) -> Hint {
    hint(model, model.root, kind, None, &mut HashMap::new())
}

/// `conversion` is that of the enclosing field. All uses of a type share its entry of `names`.
fn hint(
    model: &Model,
    id: Id,
    kind: &Type,
    conversion: Option<Conversion>,
    names: &mut HashMap<Id, Arc<[String]>>,
) -> Hint {
    let node = &model[id];
    let (meaning, inner): (Meaning, Vec<Id>) = match (node, kind) {
        (Node::Union(union), _) => {
            let mut branches = union.branches.iter().copied().filter(|branch| model[*branch] != Node::Null);
            if !union.is_tagged() {
                return branches.next().map(|branch| hint(model, branch, kind, conversion, names)).unwrap_or_default();
            }
            if *kind == Type::Json { (Meaning::Plain, Vec::new()) } else { (Meaning::Union, branches.collect()) }
        }
        (Node::Record(record), Type::Record(_)) => {
            let number = Number::of_record(kind).filter(|_| &*record.name.full == DEBEZIUM_DECIMAL);
            (number.map_or(Meaning::Plain, Meaning::Number), record.fields.iter().map(|field| field.node).collect())
        }
        (Node::Array(item) | Node::Map(item), _) => (Meaning::Plain, vec![*item]),
        (&Node::Bytes(Content::Decimal { precision: CONNECT_PRECISION, scale }), _) if scale <= PRECISION_MAX => {
            (Meaning::Number(Number { precision: None, scale, fields: None }), Vec::new())
        }
        _ => (conversion.filter(|found| found.reads(kind)).map_or(Meaning::Plain, Meaning::Time), Vec::new()),
    };
    let conversion_at = |position: usize| match node {
        Node::Record(record) => record.fields[position].conversion,
        Node::Array(_) | Node::Map(_) => conversion,
        _ => None,
    };
    let kinds: Vec<&Type> = match kind {
        Type::Record(fields) => fields.iter().map(|field| &field.kind).collect(),
        Type::List(item) | Type::Map(item) => vec![&**item],
        _ => Vec::new(),
    };
    let parts = inner.into_iter().zip(kinds).enumerate();
    let parts = parts.map(|(position, (id, kind))| hint(model, id, kind, conversion_at(position), names)).collect();
    let own = names.entry(id).or_insert_with(|| {
        let aliases = node.name().into_iter().flat_map(|name| &name.aliases).map(|alias| split_name(alias).1);
        [split_name(node.branch_name()).1, node.branch_name()].into_iter().chain(aliases).map(str::to_owned).collect()
    });
    Hint { names: Some(Arc::clone(own)), meaning, parts }
}

const DEBEZIUM_DECIMAL: &str = "io.debezium.data.VariableScaleDecimal";
/// Confluent's Avro converter declares this for a decimal whose precision it does not know.
const CONNECT_PRECISION: u32 = 64;
