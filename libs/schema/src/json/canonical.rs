//! When two JSON values are equal for JSON Schema.

use super::number::Number;
use crate::json_tree::{Kind, Tree, quoted};

impl Tree<'_> {
    pub(super) fn as_number(&self) -> Option<Number> {
        if let Kind::Number = self.kind { Number::parse(self.text) } else { None }
    }

    /// The same text for equal values: sorted keys, and one spelling of each string and number.
    pub(super) fn canonical(&self) -> String {
        let mut out = String::new();
        self.write_canonical(&mut out);
        out
    }

    fn write_canonical(&self, out: &mut String) {
        match &self.kind {
            Kind::Null | Kind::Bool(_) => out.push_str(self.text),
            Kind::Number => out.push_str(&self.as_number().map_or(self.text.to_owned(), |number| number.to_string())),
            Kind::String(string) => out.push_str(&quoted(string)),
            Kind::Array(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    item.write_canonical(out);
                }
                out.push(']');
            }
            Kind::Object(_) => {
                out.push('{');
                for (index, (name, value)) in self.sorted_members().into_iter().enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    out.push_str(&quoted(name));
                    out.push(':');
                    value.write_canonical(out);
                }
                out.push('}');
            }
        }
    }
}
