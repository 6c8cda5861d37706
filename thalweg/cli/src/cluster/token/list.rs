//! `thalweg cluster token list`.

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_proto::v1::nodes_client::NodesClient;
use thalweg_proto::v1::{ListTokensRequest, TokenInfo};

use super::lasting;
use crate::shared::connection::coordinators::{Connect, with_timeout};
use crate::shared::output::{Output, Table, print_value};

#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let list =
            |channel| async move { NodesClient::new(channel).list_tokens(with_timeout(ListTokensRequest {})).await };
        let answer = self.connect.find().await?.call(list).await?;
        if self.output.format.is_data() {
            let value = |token: &TokenInfo| {
                json!({
                    "id": token.id,
                    "created_at_ms": token.created_at_ms,
                    "expires_at_ms": token.expires_at_ms,
                    "expired": token.expires_at_ms <= answer.now_ms,
                    "joined": token.joined_count,
                })
            };
            let tokens: Vec<_> = answer.tokens.iter().map(value).collect();
            return print_value(self.output.format, &json!(tokens));
        }
        let mut table = Table::new(&["TOKEN", "EXPIRES", "JOINED"]);
        for token in &answer.tokens {
            let left = token.expires_at_ms.saturating_sub(answer.now_ms);
            let expires = if left > 0 { format!("in {}", lasting(left)) } else { "expired".to_owned() };
            table.row(vec![token.id.clone(), expires, token.joined_count.to_string()]);
        }
        table.print()
    }
}
