//! What compression would save on a disk that is at its limit.

use futures_util::future::join_all;
use thalweg_client::admin::Admin;
use thalweg_common::text::{printable, shell_word};
use thalweg_inspect::compression::{DirSample, TopicSample};
use thalweg_model::NodeId;

use super::findings::Finding;
use crate::commands::Commands;

/// `saturated` has each such log directory with its broker. Apache Kafka and earlier releases take no samples.
pub(super) async fn examine(admin: &Admin, saturated: &[(NodeId, String)], commands: &Commands) -> Vec<Finding> {
    let mut calls = Vec::new();
    for (node, dir) in saturated {
        calls.push(thalweg_calls::compression_sample(admin, *node, dir));
    }
    let mut found = Vec::new();
    for ((node, dir), sample) in saturated.iter().zip(join_all(calls).await) {
        match sample {
            Ok(sample) => found.extend(of_dir(*node, dir, &sample.unwrap_or_default(), commands)),
            Err(error) => found.push(Finding::unchecked(ABOUT, &error.to_string())),
        }
    }
    found
}

fn of_dir(node: NodeId, dir: &str, sample: &DirSample, commands: &Commands) -> Vec<Finding> {
    let of_topic = |one: &TopicSample| {
        let saved = 1.0 - one.compressed_bytes as f64 / one.sampled_bytes as f64;
        let saved_in_dir = saved * one.stored_bytes as f64 / sample.stored_bytes as f64;
        (saved >= SAVED_MIN && saved_in_dir >= SAVED_IN_DIR_MIN).then(|| {
            let problem = format!(
                "topic {} stores uncompressed batches on the saturated disk of broker {node} ({dir}); in a sample, zstd \
                 saves {:.0}% of their bytes, which is {:.0}% of all that the disk stores",
                one.topic,
                100.0 * saved,
                100.0 * saved_in_dir
            );
            let alter = commands.line(&format!("topic alter {} --set compression.type=zstd", shell_word(&one.topic)));
            let remedy = match one.is_decompressed {
                true => format!("its compression.type is uncompressed; if its consumers can read zstd, run {alter}"),
                false => format!("set compression.type=zstd in its producers, or spend the brokers' CPU with {alter}"),
            };
            Finding::warning(ABOUT, printable(&problem), remedy)
        })
    };
    sample.topics.iter().filter(|one| one.sampled_bytes > 0).filter_map(of_topic).collect()
}

const ABOUT: &str = "compression";
/// Of the topic's bytes.
const SAVED_MIN: f64 = 0.2;
/// Of the directory's bytes, so that a small topic is not blamed.
const SAVED_IN_DIR_MIN: f64 = 0.05;

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(stored_bytes: u64, compressed_bytes: u64, is_decompressed: bool) -> Vec<Finding> {
        let topic = "logs".to_owned();
        let topics = vec![TopicSample { topic, stored_bytes, sampled_bytes: 100, compressed_bytes, is_decompressed }];
        of_dir(NodeId(2), "/d", &DirSample { stored_bytes: 1_000, topics }, &Commands::default())
    }

    #[test]
    fn only_a_saving_that_matters_to_the_topic_and_to_the_disk_is_a_finding() {
        let found = findings(500, 20, false);
        assert!(found[0].what.contains("saves 80% of their bytes, which is 40% of all"), "{}", found[0].what);
        for (stored_bytes, compressed_bytes) in [(1_000, 90), (1_000, 100), (1_000, 110), (50, 20)] {
            assert!(findings(stored_bytes, compressed_bytes, false).is_empty(), "{stored_bytes} {compressed_bytes}");
        }
    }

    #[test]
    fn producers_cannot_help_a_topic_that_decompresses() {
        let remedy = |is_decompressed| findings(500, 20, is_decompressed).remove(0).remedy.unwrap();
        assert!(remedy(false).contains("in its producers") && !remedy(true).contains("producers"));
        assert!(remedy(true).contains("topic alter logs --set compression.type=zstd"));
    }
}
