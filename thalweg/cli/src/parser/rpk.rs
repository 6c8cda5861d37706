//! Points from the commands of rpk and Kafka's scripts to ours.

use std::ffi::OsString;

/// The tip for a line that starts with a command of rpk. `words` starts with the program's name.
pub(super) fn tip(words: &[OsString]) -> Option<&'static str> {
    let starts_with = |command: &&str| {
        command.split(' ').enumerate().all(|(at, word)| words.get(at + 1).is_some_and(|typed| typed == word))
    };
    let commands = TIPS.iter().flat_map(|(commands, tip)| commands.split(", ").map(move |command| (command, *tip)));
    commands.filter(|(command, _)| starts_with(command)).max_by_key(|(command, _)| command.len()).map(|(_, tip)| tip)
}

/// The longest command that matches counts.
const TIPS: &[(&str, &str)] = &[
    ("version", "use `thalweg --version`, or `thalweg cluster upgrade status` for the nodes"),
    ("security acl", "use `thalweg acl add`, `thalweg acl list` or `thalweg acl delete`"),
    ("security user, acl user", "use `thalweg user create`, `thalweg user list` or `thalweg user delete`"),
    ("security user update, acl user update, user update", "use `thalweg user set-password`"),
    ("security role", "there are no roles; give each principal its rights with `thalweg acl add`"),
    (
        "cluster maintenance",
        "there is no maintenance mode, because a node hands over its partitions when it gets SIGTERM; first check \
         `thalweg broker safe-to-restart ID`",
    ),
    ("cluster metadata, cluster status", "use `thalweg cluster info`"),
    ("cluster logdirs", "use `thalweg broker describe ID`"),
    ("cluster partitions, redpanda admin partitions", "use `thalweg partition list` or `thalweg partition move`"),
    ("cluster partitions move-status", "use `thalweg partition list --moving`"),
    ("cluster partitions move-cancel", "use `thalweg partition move TOPIC --cancel`"),
    ("cluster partitions transfer-leadership", "use `thalweg partition transfer-leader`"),
    ("cluster partitions balance", "use `thalweg rebalance plan`, then `thalweg rebalance apply`"),
    ("cluster partitions balancer-status", "use `thalweg rebalance status`"),
    ("cluster partitions unsafe-recover", "use `thalweg partition elect --unclean`"),
    ("cluster quotas", "use `thalweg quota set`, `thalweg quota list` or `thalweg quota delete`"),
    ("cluster txn", "use `thalweg txn list` or `thalweg txn describe`"),
    ("cluster self-test, iotune", "use `thalweg perf e2e` or `thalweg doctor`"),
    ("cluster storage", "use `thalweg cluster restore --from URL` to rebuild a cluster from its bucket"),
    ("cluster connections", "use `thalweg doctor listeners`"),
    ("cluster license", "Thalweg needs no licence key"),
    ("cluster config edit, cluster config import", "use `thalweg cluster config set`"),
    ("cluster config export, cluster config status", "use `thalweg cluster config list`"),
    ("cluster brokers, redpanda admin brokers", "use `thalweg broker list`"),
    (
        "cluster brokers decommission, redpanda admin brokers decommission, broker decommission",
        "use `thalweg node remove ID`, or `thalweg broker drain ID` to move only its replicas",
    ),
    (
        "cluster brokers recommission, redpanda admin brokers recommission, broker recommission",
        "use `thalweg broker undrain ID`",
    ),
    ("redpanda", "use `thalweg start`; it takes settings with --config FILE and --set KEY=VALUE"),
    ("redpanda check, redpanda tune, check", "use `thalweg doctor`"),
    ("container", "use `thalweg dev`, or `thalweg dev -n 3` for three nodes; Ctrl-C stops them"),
    ("topic describe-storage", "use `thalweg topic why-kept` or `thalweg topic describe`"),
    ("group reset-offsets, group reset", "use `thalweg group seek GROUP --to earliest`"),
    ("group delete-offsets", "use `thalweg group offset-delete`"),
    ("group lag, group offsets, group members, lag", "use `thalweg group describe`"),
    ("consumer-groups, consumer-group", "use `thalweg group list` or `thalweg group describe`"),
    ("topic delete-records, topic purge, topic truncate", "use `thalweg topic trim`"),
    ("topic config", "use `thalweg topic describe` or `thalweg topic alter`"),
    ("topic analyze", "use `thalweg top`"),
    ("shadow", "use `thalweg link create`, `thalweg link status` or `thalweg link promote`"),
    ("profile current", "use `thalweg profile show`"),
    ("profile set, profile edit", "use `thalweg profile create NAME --replace`"),
    ("generate shell-completion", "use `thalweg completion`"),
    (
        "generate prometheus-config",
        "scrape /metrics on each node's HTTP port; see `thalweg generate prometheus-alerts`",
    ),
    (
        "registry",
        "use `thalweg schema list`, `thalweg schema get`, `thalweg schema register` or `thalweg schema delete`",
    ),
    ("registry schema check-compatibility", "use `thalweg schema check`"),
    ("registry compatibility-level, registry mode", "use `thalweg schema config`"),
    ("connect, transform", "Thalweg has no connectors or transforms; use those made for Kafka"),
];

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;
    use clap::{CommandFactory, Parser};

    use super::*;
    use crate::Arguments;
    use crate::parser::spellings;

    fn words(line: &str) -> Vec<OsString> {
        ["thalweg"].into_iter().chain(line.split(' ')).map(OsString::from).collect()
    }

    #[test]
    fn each_command_of_rpk_gets_its_tip() {
        for (commands, tip) in TIPS {
            for command in commands.split(", ") {
                let error = spellings::parse(Arguments::command(), &words(&format!("{command} x"))).unwrap_err();
                assert!(error.to_string().contains(tip), "{command}: {error}");
            }
        }
    }

    #[test]
    fn each_tip_names_commands_and_flags_that_exist() {
        for line in TIPS.iter().flat_map(|(_, tip)| tip.split("`thalweg ").skip(1)) {
            let line = line.split('`').next().unwrap().replace("ID", "1");
            let kind = Arguments::try_parse_from(words(&line)).err().map(|error| error.kind());
            assert!(!matches!(kind, Some(ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument)), "{line}");
        }
    }
}
