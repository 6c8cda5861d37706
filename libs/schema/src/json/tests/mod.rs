mod compatibility;
mod generated;
mod limits;
mod parsing;
mod records;

use serde_json::Value;

use super::JsonSchema;

const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";

fn parse(schema: &Value) -> JsonSchema {
    JsonSchema::parse(&schema.to_string(), &[]).unwrap_or_else(|error| panic!("{schema}: {error}"))
}

fn refusal(text: &str) -> String {
    JsonSchema::parse(text, &[]).err().unwrap_or_else(|| panic!("{text} parses")).to_string()
}

/// `RULE path` for each incompatibility.
fn differences(reader: &Value, writer: &Value) -> Vec<String> {
    let found = parse(reader).incompatibilities(&parse(writer));
    found.iter().map(|found| format!("{} {}", found.rule, found.path)).collect()
}
