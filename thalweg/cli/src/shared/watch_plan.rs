//! Shows the progress of a rebalance plan.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use thalweg_admin::broker::obstacles::first_names;
use thalweg_admin::failure::Failure;
use thalweg_admin::rebalance::progress::{PlanProgress, pending_leaders, progress_of, seen, skip_deleted};
use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::{PlacementReport, PlanStep, StepProgress};
use thalweg_common::format::{bytes, list};

use super::outage::read_with_retries;
use super::output::{note, redraw};

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LineOptions {
    pub bytes_per_second: Option<u64>,
    pub with_bar: bool,
}

/// One line for people.
pub(crate) fn line(progress: &PlanProgress, show: LineOptions) -> String {
    let total = progress.done + progress.moving + progress.waiting + progress.left_out;
    let by_count = || (progress.done + progress.left_out) as u64 * 100 / total.max(1) as u64;
    let share = progress.copied.saturating_mul(100).checked_div(progress.bytes).unwrap_or_else(by_count);
    let bar = if show.with_bar {
        let filled = usize::try_from(share).unwrap_or(0).min(100) * BAR_WIDTH / 100;
        format!("[{}{}] ", "#".repeat(filled), ".".repeat(BAR_WIDTH - filled))
    } else {
        String::new()
    };
    let rate = show.bytes_per_second.filter(|rate| *rate > 0).map_or(String::new(), |rate| {
        let left = progress.bytes.saturating_sub(progress.copied) / rate;
        format!(", {}/s, {} left", bytes(rate), duration(left))
    });
    let down = match progress.waits_for.is_empty() {
        true => String::new(),
        false => format!("; broker {} is down, and its moves resume when it returns", list(&progress.waits_for)),
    };
    format!(
        "{bar}{share} %: {} of {total} moves done, {} in progress, {} of {} copied{rate}{down}",
        progress.done,
        progress.moving,
        bytes(progress.copied),
        bytes(progress.bytes)
    )
}

/// Prints the progress until the plan ends.
///
/// # Errors
/// Moves of topics that still exist were not made, or no broker answers for long.
pub(crate) async fn watch(admin: &Admin, steps: &[PlanStep]) -> Result<(), Failure> {
    let missed = follow(admin, steps).await?;
    if missed.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(format!(
        "the plan has ended with {} move(s) not made: {}; it was cancelled, or another command moved these partitions; \
         `thalweg rebalance plan` shows what is left to do",
        missed.len(),
        first_names(&missed)
    )))
}

/// As [`watch`], but returns the partitions whose moves were not made.
pub(crate) async fn follow(admin: &Admin, steps: &[PlanStep]) -> Result<Vec<String>, Failure> {
    // A drain or `rebalance.auto` may start the next plan between two looks.
    let is_running = |report: &PlacementReport| {
        report.plan.as_ref().is_some_and(|plan| plan.steps.iter().map(destination).eq(steps.iter().map(destination)))
    };
    // A partition may move again while the plan still runs.
    let mut made = BTreeSet::new();
    let is_terminal = io::stderr().is_terminal();
    let started = Instant::now();
    let (mut looks_without, mut was_seen) = (0, false);
    let (mut last, mut rate, mut next_report) = (None::<(Instant, u64)>, None::<u64>, 0);
    loop {
        let report =
            read_with_retries(|| thalweg_calls::confirmed_placement(admin, |report| !is_running(report))).await;
        let report = report.map_err(|error| Failure::from(error).at("the plan continues without this command"))?;

        let progress = progress_of(admin, &report, steps).await;
        made.extend(steps.iter().filter(|step| seen(&report, step) == StepProgress::Done).map(destination));
        was_seen |= is_running(&report);
        // A broker of an earlier release may not have heard of the plan yet.
        looks_without = if is_running(&report) { 0 } else { looks_without + 1 };
        let has_ended = looks_without > 0 && (was_seen || looks_without > 3);

        let now = Instant::now();
        if let Some((then, copied)) = last {
            let speed = (progress.copied.saturating_sub(copied) as f64 / (now - then).as_secs_f64()) as u64;
            rate = Some(rate.map_or(speed, |rate| (rate * 3 + speed) / 4));
        }
        last = Some((now, progress.copied));
        let show = LineOptions { bytes_per_second: rate, with_bar: is_terminal };
        if is_terminal {
            redraw(&line(&progress, show));
        } else if has_ended || now.duration_since(started).as_secs() / REPORT_INTERVAL_S >= next_report {
            next_report = now.duration_since(started).as_secs() / REPORT_INTERVAL_S + 1;
            note(&line(&progress, show));
        }

        if has_ended {
            if is_terminal {
                note("");
            }
            let mut left = Vec::from_iter(steps.iter().filter(|step| !made.contains(&destination(step))).cloned());
            let notes = [skip_deleted(&report, &mut left), pending_leaders(&report, steps)];
            notes.iter().flatten().for_each(|line| note(line));
            return Ok(left.iter().map(|step| format!("{}-{}", step.topic, step.partition)).collect());
        }
        // Each look reads the placement of the whole cluster.
        let partition_count: usize = report.topics.iter().map(|topic| topic.partitions.len()).sum();
        tokio::time::sleep(Duration::from_millis(partition_count as u64).clamp(LOOK_INTERVAL, LOOK_INTERVAL_MAX)).await;
    }
}

fn destination(step: &PlanStep) -> (&str, i32, &[i32]) {
    (&step.topic_id, step.partition, &step.to)
}

/// `40 s`, `12 min`, `3 h 5 min`.
pub(crate) fn duration(seconds: u64) -> String {
    match seconds {
        0..=90 => format!("{seconds} s"),
        91..=5_400 => format!("{} min", seconds.div_ceil(60)),
        _ => format!("{} h {} min", seconds / 3_600, seconds % 3_600 / 60),
    }
}

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(10);
const REPORT_INTERVAL_S: u64 = 10;
const BAR_WIDTH: usize = 24;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_shown_in_two_figures() {
        assert_eq!([0, 90, 91, 5_400, 11_100].map(duration), ["0 s", "90 s", "2 min", "90 min", "3 h 5 min"]);
    }
}
