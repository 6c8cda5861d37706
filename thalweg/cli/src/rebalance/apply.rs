//! `thalweg rebalance apply`.

use std::path::PathBuf;

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::rebalance::log_dirs;
use thalweg_admin::rebalance::plan::PlanFile;
use thalweg_admin::rebalance::reassignment::Reassignment;
use thalweg_admin::rebalance::situation::Situation;
use thalweg_common::file_argument::input_name;
use thalweg_common::text_file;

use crate::shared::connection::Connection;
use crate::shared::output::{note, with_notes};
use crate::shared::watch_log_dirs;
use crate::shared::watch_plan::watch;

#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// A file from `thalweg rebalance plan`, or the JSON of kafka-reassign-partitions; - for standard input
    #[arg(value_name = "FILE", default_value = "thalweg-plan.json")]
    file: PathBuf,
    /// Return as soon as the moves have started
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    connection: Connection,
}

enum Input {
    Plan(PlanFile),
    Kafka(Reassignment),
}

impl Apply {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let name = input_name(&self.file);
        let text = text_file::read_at_most(&self.file, PLAN_BYTES_MAX).map_err(|error| {
            let create = self.connection.commands().line("rebalance plan");
            Failure::usage(format!("{name}: {error}; create a plan with {create}"))
        })?;
        let invalid = |cause: String| Failure::usage(format!("{name} is not a valid plan: {cause}"));
        let input = match serde_json::from_str(&text) {
            Ok(plan) => Input::Plan(plan),
            Err(error) => {
                let found = with_notes(async |notes| Reassignment::find(&text, notes)).await.map_err(invalid)?;
                Input::Kafka(found.ok_or_else(|| invalid(error.to_string()))?)
            }
        };
        let admin = self.connection.open().await?.admin();
        // The replicas that move to another broker can change their directory only once they are there.
        let (mut file, later) = match input {
            Input::Plan(plan) => (plan, Vec::new()),
            Input::Kafka(reassignment) => {
                let situation = with_notes(async |notes| Situation::fetch(&admin, false, notes).await).await?;
                let steps = reassignment
                    .steps(&situation.report, |topic, partition, to| situation.copied_bytes(topic, partition, to))?;
                let (present, later) = log_dirs::moves_to(&admin, &reassignment.log_dirs()).await?;
                let mut file = PlanFile::new(&situation, steps);
                file.add_log_dir_moves(present);
                (file, later)
            }
        };
        with_notes(async |notes| file.start(&admin, notes).await).await?;
        let (steps, mut log_dir_moves) = (file.steps, file.log_dir_moves);
        let count = steps.len() + log_dir_moves.len();
        if count == 0 && later.is_empty() {
            note("the plan moves nothing");
            return Ok(());
        }
        if count > 0 {
            note(&format!("started {count} move(s); they continue if this command is interrupted"));
        }
        if !later.is_empty() {
            let count = later.len();
            note(&format!(
                "{count} new replica(s) go to their log_dirs once they are copied; if this command ends before that, apply the \
                 file again"
            ));
        }
        if self.no_wait {
            return Ok(());
        }

        if !steps.is_empty() {
            watch(&admin, &steps).await?;
        }
        with_notes(async |notes| log_dirs::start(&admin, &later, notes).await).await?;
        log_dir_moves.extend(later);
        if log_dir_moves.is_empty() { Ok(()) } else { watch_log_dirs::watch(&admin, &log_dir_moves).await }
    }
}

const PLAN_BYTES_MAX: u64 = 128 << 20;
