//! Limits the JSON values of a schema and its references. A value of two bytes can take a hundred when it is parsed.

pub(crate) struct JsonBudget {
    values_left: usize,
}

impl JsonBudget {
    pub(crate) fn new() -> JsonBudget {
        JsonBudget { values_left: VALUES_MAX }
    }

    /// Counts the brackets and commas that start a value. `text` has no comments.
    pub(crate) fn spend(&mut self, text: &str) -> Result<(), String> {
        let (mut count, mut is_in_string, mut is_escaped) = (0, false, false);
        for byte in text.bytes() {
            match byte {
                _ if is_escaped => is_escaped = false,
                b'\\' => is_escaped = true,
                b'"' => is_in_string = !is_in_string,
                b'{' | b'[' | b',' if !is_in_string => count += 1,
                _ => {}
            }
        }
        let too_many = || format!("the schema and its references have more than {VALUES_MAX} JSON values");
        self.values_left = self.values_left.checked_sub(count).ok_or_else(too_many)?;
        Ok(())
    }
}

const VALUES_MAX: usize = 500_000;

#[cfg(test)]
mod tests {
    use super::VALUES_MAX;
    use crate::{Format, Schema, SchemaSource};

    #[test]
    fn values_are_counted_across_the_schema_and_its_references() {
        let half = ",0".repeat(VALUES_MAX / 2);
        let text = |values: &str| format!(r#"{{"type": "string", "x": [{values}]}}"#);
        let (values, quoted) = (text(&format!("0{half}")), text(&format!(r#""\"{half}""#)));
        for format in [Format::Avro, Format::Json] {
            let error = Schema::parse(format, &values, &[SchemaSource::new("a", &values)]).unwrap_err();
            assert!(error.to_string().contains("more than 500000 JSON values"), "{error}");
            Schema::parse(format, &quoted, &[SchemaSource::new("a", &values)]).unwrap();
        }
    }
}
