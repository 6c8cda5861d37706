//! `thalweg cluster upgrade status`.

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_proto::SERVING_LEVEL_MIN;
use thalweg_proto::v1::{DescribeLevelsResponse, NodeLevels};

use super::{describe, leader_max};
use crate::shared::connection::coordinators::Connect;
use crate::shared::output::{Output, Table, print_line, print_value};
use crate::shared::suggest;

#[derive(Debug, Args)]
pub(crate) struct Status {
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    output: Output,
}

impl Status {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let known = describe(&self.connect.find().await?).await?;
        if self.output.format.is_data() {
            let nodes: Vec<_> = known.nodes.iter().map(value).collect();
            let value = json!({"level": known.level, "leader_max": leader_max(&known), "nodes": nodes});
            return print_value(self.output.format, &value);
        }
        let mut table = Table::new(&["NODE", "VERSION", "LEVELS"]);
        for node in &known.nodes {
            table.row(vec![name(node), or_dash(&node.version), levels(node)]);
        }
        table.print()?;
        print_line("")?;
        print_line(&suggest::complete(&summary(&known)))
    }
}

/// What there is to do next.
fn summary(known: &DescribeLevelsResponse) -> String {
    let (level, most) = (known.level, leader_max(known));
    let behind: Vec<String> =
        known.nodes.iter().filter(|node| !node.levels.is_some_and(|levels| levels.contains(most))).map(name).collect();
    if most <= level {
        return format!("The cluster is at level {level}, the highest that its leading coordinator supports.");
    }
    if level < SERVING_LEVEL_MIN && most > SERVING_LEVEL_MIN {
        return format!(
            "The cluster is at level {level}, and serves no client yet; `thalweg cluster upgrade finalize --dry-run` says \
             what it waits for."
        );
    }
    if behind.is_empty() {
        return format!(
            "The cluster is at level {level}; every node supports {most}. You can downgrade until you run `thalweg \
             cluster upgrade finalize`."
        );
    }
    format!(
        "The cluster is at level {level}; {most} is not supported by {}: upgrade those nodes, or remove them if they \
         are lost.",
        behind.join(", ")
    )
}

fn name(node: &NodeLevels) -> String {
    format!("{} {}", if node.coordinator { "coordinator" } else { "broker" }, node.id)
}

fn levels(node: &NodeLevels) -> String {
    match node.levels {
        Some(levels) => levels.to_string(),
        None => format!("not known: {}", node.unknown),
    }
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-".to_owned() } else { text.to_owned() }
}

fn value(node: &NodeLevels) -> serde_json::Value {
    let role = if node.coordinator { "coordinator" } else { "broker" };
    json!({
        "role": role,
        "id": node.id,
        "version": node.version,
        "level_min": node.levels.map(|levels| levels.min),
        "level_max": node.levels.map(|levels| levels.max),
        "runs": node.answers,
    })
}

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::Levels;

    use super::*;

    #[test]
    fn the_summary_says_who_stands_in_the_way() {
        let node = |id, max| NodeLevels { id, levels: Some(Levels { min: 1, max }), ..NodeLevels::default() };
        let with = |level, nodes: Vec<NodeLevels>| DescribeLevelsResponse {
            level,
            leader: Some(Levels { min: 1, max: 4 }),
            nodes,
        };
        assert!(summary(&with(4, vec![node(1, 4)])).contains("the highest"));
        assert!(summary(&with(3, vec![node(1, 4), node(2, 4)])).contains("upgrade finalize"));
        let waits = summary(&with(3, vec![node(1, 4), node(2, 3), NodeLevels { id: 3, ..NodeLevels::default() }]));
        assert!(waits.contains("not supported by broker 2, broker 3"), "{waits}");
    }
}
