//! The health checks of tiered storage.

use thalweg_client::Metadata;
use thalweg_client::admin::Admin;
use thalweg_common::format::bytes;
use thalweg_common::time::span;
use thalweg_inspect::tiering::{BucketHealth, BucketProblem, ProblemCause};
use thalweg_model::NodeId;

use super::{Check, Examination, Fault};
use crate::commands::Commands;

/// Empty for a cluster without a bucket.
pub(super) async fn examine(admin: &Admin, cluster: &Metadata, commands: &Commands) -> Examination {
    let (reports, gap) = super::reports(cluster, |id| admin.bucket_health(id)).await;
    let mut found = judge(&reports, commands);
    if let Some(gap) = gap {
        found.checks.extend(reports.is_empty().then(|| Check::new(NAME, String::new())));
        found.doubt_passed(&gap);
    }
    found
}

fn judge(reports: &[(NodeId, BucketHealth)], commands: &Commands) -> Examination {
    let mut found = Examination::default();
    let any = |holds: fn(&BucketHealth) -> bool| reports.iter().any(|(_, report)| holds(report));
    for (id, report) in reports {
        match describe_access(*id, report) {
            Some(fault) if report.is_excluded => {
                found.checks.push(Check::new(NAME, format!("broker {id}")).failing(fault.problem, fault.remedy));
            }
            fault => found.warnings.extend(fault),
        }
        for problem in &report.problems {
            let mut fault = describe(*id, problem, commands);
            // Their own remedies are for lost objects, and one of them deletes records.
            if report.access_error.is_some() && matches!(problem.cause, ProblemCause::Read | ProblemCause::Upkeep) {
                fault.remedy = CHECK_ACCESS.to_owned();
            }
            if is_failure(problem) {
                found.checks.push(Check::new(NAME, format!("broker {id}")).failing(fault.problem, fault.remedy));
            } else {
                found.warnings.push(fault);
            }
        }
    }
    if !any(|report| report.is_configured) {
        return found;
    }
    if any(|report| report.is_read_only) {
        found.warnings.push(Fault {
            problem: "this cluster only reads its bucket: it uploads nothing, and tiered topics refuse producers"
                .to_owned(),
            remedy:
                "to take the bucket over, restore again without --read-only; see docs/operate/backup-and-restore.md"
                    .to_owned(),
        });
    } else if !any(|report| report.owner > 0) {
        found.warnings.push(Fault {
            problem: "this cluster has not claimed its bucket yet, so it uploads nothing".to_owned(),
            remedy: "a claim takes a few seconds; if this stays, check that the brokers reach the bucket".to_owned(),
        });
    }
    if found.checks.is_empty() && found.warnings.is_empty() {
        found.checks.push(Check::new(NAME, summary(reports)));
    }
    found
}

fn summary(reports: &[(NodeId, BucketHealth)]) -> String {
    let sum = |of: fn(&BucketHealth) -> u64| reports.iter().map(|(_, report)| of(report)).fold(0, u64::saturating_add);
    let backup = reports.iter().filter_map(|(_, report)| report.backup_age_ms).min();
    format!(
        "{} in {} partition(s), {} to upload{}",
        bytes(sum(|report| report.bucket_bytes)),
        sum(|report| report.partition_count),
        bytes(sum(|report| report.pending_bytes)),
        backup.map_or_else(String::new, |age_ms| format!(", metadata saved {} ago", span(age_ms))),
    )
}

/// One failed request, or a backlog that is being uploaded, is only a warning.
fn is_failure(problem: &BucketProblem) -> bool {
    match problem.cause {
        ProblemCause::Fenced | ProblemCause::Opening | ProblemCause::Read => true,
        ProblemCause::Upload => problem.overdue_ms > 0,
        _ => false,
    }
}

fn describe_access(id: NodeId, report: &BucketHealth) -> Option<Fault> {
    let (what, remedy) = match (&report.access_error, report.is_excluded) {
        (None, false) => return None,
        (None, true) => (
            "is not ready, because it could not read the bucket a moment ago".to_owned(),
            "it leads again within five minutes if its access lasts; its log has the cause",
        ),
        (Some(error), false) => (format!("cannot read the bucket: {error}"), CHECK_ACCESS),
        (Some(error), true) => (
            format!("is not ready, because it cannot read the bucket while other brokers can: {error}"),
            "compare its credentials, and its network path or mount, with theirs; a changed key needs a restart",
        ),
    };
    Some(Fault { problem: format!("broker {id} {what}"), remedy: remedy.to_owned() })
}

fn describe(id: NodeId, problem: &BucketProblem, commands: &Commands) -> Fault {
    let partitions = format!("{} partition(s)", problem.partition_count);
    let overdue =
        if problem.overdue_ms > 0 { format!(", up to {} overdue", span(problem.overdue_ms)) } else { String::new() };
    let (what, remedy) = match problem.cause {
        ProblemCause::Fenced => (
            "may not change the bucket".to_owned(),
            "if another cluster was restored from this bucket, move the clients there and stop this one. \
             To undo a mistaken restore, see docs/operate/replacing-a-bucket.md"
                .to_owned(),
        ),
        ProblemCause::Opening => (
            format!("does not serve {partitions} until their logs agree with the bucket"),
            format!("this ends by itself once the broker has read the bucket; if it stays, {CHECK_ACCESS}"),
        ),
        ProblemCause::Read => (
            format!("cannot read older records of {partitions}"),
            format!(
                "{CHECK_ACCESS}; put a missing or corrupt object back. If it is lost for good, delete its records and all \
                 earlier ones with {}",
                commands.line("topic trim TOPIC:PARTITION --to OFFSET")
            ),
        ),
        ProblemCause::Upload => (
            format!("cannot upload {partitions}{overdue}"),
            format!("{CHECK_ACCESS}; the records stay on disk meanwhile, so watch the free space"),
        ),
        ProblemCause::Behind => (
            format!("is behind with the uploads of {partitions}{overdue}"),
            format!(
                "a backlog clears by itself; if it grows, check the bandwidth to the bucket, and look for an open \
                 transaction with {}",
                commands.line("txn list")
            ),
        ),
        ProblemCause::Deletion => (
            format!("cannot delete expired objects of {partitions}"),
            "put a missing or corrupt object back in the bucket, because a restore needs it; otherwise check that the \
             broker's credentials may list and delete objects"
                .to_owned(),
        ),
        ProblemCause::Upkeep => (
            "cannot maintain the bucket".to_owned(),
            format!(
                "{CHECK_ACCESS}; while backups fail, a restore would get older offsets, users and ACLs. If the owner object \
                 is lost for good, run {}",
                commands.line("cluster claim-bucket URL")
            ),
        ),
        _ => ("has a problem with the bucket".to_owned(), "read its log".to_owned()),
    };
    Fault { problem: format!("broker {id} {what}: {}", problem.examples.join("; ")), remedy }
}

const NAME: &str = "the bucket works";
const CHECK_ACCESS: &str = "check the object store or its mount, the broker's network path to it and its credentials";

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn judged(reports: &[Value]) -> Examination {
        let parse = |(id, report): (i32, &Value)| (NodeId(id), serde_json::from_value(report.clone()).unwrap());
        judge(&(1..).zip(reports).map(parse).collect::<Vec<_>>(), &Commands::default())
    }

    #[test]
    fn a_cluster_without_a_bucket_has_no_check() {
        let found = judged(&[json!({})]);
        assert!(found.checks.is_empty() && found.warnings.is_empty(), "{found:?}");
    }

    #[test]
    fn a_working_bucket_is_summed_over_the_brokers() {
        let mut first = json!({"is_configured": true, "owner": 1, "partition_count": 2, "bucket_bytes": 1024});
        let second = first.clone();
        first["backup_age_ms"] = json!(1_500);
        let expected = "2.0 KiB in 4 partition(s), 0 B to upload, metadata saved 1.5 s ago";
        assert_eq!(judged(&[first, second]).checks, [Check::new(NAME, expected.to_owned())]);
    }

    #[test]
    fn only_what_stops_clients_or_uploads_for_long_fails() {
        for (cause, overdue_ms, fails) in [
            ("fenced", 0, true),
            ("opening", 0, true),
            ("read", 0, true),
            ("upload", 60_000, true),
            ("upload", 0, false),
            ("behind", 60_000, false),
            ("deletion", 0, false),
            ("upkeep", 0, false),
            ("of a later version", 0, false),
        ] {
            let problem = json!({"cause": cause, "overdue_ms": overdue_ms, "examples": ["t-0: the error"]});
            let found = judged(&[json!({"is_configured": true, "owner": 1, "problems": [problem]})]);
            assert_eq!((found.checks.len(), found.warnings.len()), if fails { (1, 0) } else { (0, 1) }, "{cause}");
            let message = found.problems().pop().unwrap_or_else(|| found.warnings[0].problem.clone());
            assert!(message.starts_with("broker 1 ") && message.ends_with(": t-0: the error"), "{message}");
        }
    }

    #[test]
    fn a_broker_without_access_is_not_told_to_delete_records() {
        for (access_error, suggests_trim) in [(None, true), (Some("HTTP 403"), false)] {
            let found = judged(&[json!({"access_error": access_error, "problems": [{"cause": "read"}]})]);
            assert_eq!(format!("{found:?}").contains("topic trim TOPIC:PARTITION"), suggests_trim, "{found:?}");
        }
    }

    #[test]
    fn a_cluster_that_does_not_own_its_bucket_gets_one_warning() {
        for (is_read_only, words) in [(true, "only reads"), (false, "has not claimed")] {
            let report = json!({"is_configured": true, "is_read_only": is_read_only});
            let found = judged(&[report.clone(), report]);
            assert!(matches!(&found.warnings[..], [only] if only.problem.contains(words)), "{found:?}");
            assert!(found.problems().is_empty());
        }
    }
}
