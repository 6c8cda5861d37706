//! The order of the folders inside a crate: each may import only those after it.

/// Reports each path in `text` that leads to an earlier layer. `name` is the file's path from the repository's root.
pub(crate) fn check(name: &str, text: &str, breaches: &mut Vec<String>) {
    for (root, prefix, order) in LAYERS {
        let Some(inner) = name.strip_prefix(root) else { continue };
        let prefix: Vec<&str> = prefix.split_terminator("::").collect();
        let inner = inner.trim_end_matches(".rs").split('/').filter(|part| *part != "mod");
        let module: Vec<&str> = prefix.iter().copied().chain(inner).collect();
        let listed = |name: &str| order.iter().position(|layer| layer.split(' ').any(|one| one == name));
        let rank = |name: &str| listed(name).or(listed(OTHERS));
        let Some((own, own_rank)) = module.get(prefix.len()).and_then(|own| Some((own, rank(own)?))) else { continue };
        let code = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let code: Vec<&str> = code.lines().map(|line| line.split("//").next().unwrap_or_default()).collect();
        let code = code.join("\n");
        for (at, path) in paths(&code, &module) {
            let Some(target) = path.strip_prefix(&prefix[..]).and_then(<[_]>::first) else { continue };
            let relation = match rank(target) {
                Some(other) if other < own_rank => "above",
                Some(other) if target != own && other == own_rank && order[other] == OTHERS => "beside",
                _ => continue,
            };
            let line = code[..at].matches('\n').count() + 1;
            breaches.push(format!("{name}:{line}: {own} may not use {target}, which is {relation} it"));
        }
    }
}

/// The paths in the code of `module` that start with `crate` or `super`, made absolute, each with its position.
fn paths<'a>(code: &'a str, module: &[&'a str]) -> Vec<(usize, Vec<&'a str>)> {
    let mut found = Vec::new();
    for (at, _) in code.match_indices("crate::").chain(code.match_indices("super::")) {
        let before = code[..at].strip_suffix("self::").unwrap_or(&code[..at]);
        if !before.ends_with(|c| is_name(c) || c == ':') {
            expand(&code[at..], module.to_vec(), &mut |path| found.push((at, path)));
        }
    }
    found
}

/// Reads one path or `use` tree that continues `path`. Returns the text after it.
fn expand<'a>(mut text: &'a str, mut path: Vec<&'a str>, found: &mut impl FnMut(Vec<&'a str>)) -> &'a str {
    loop {
        text = text.trim_start();
        if let Some(mut list) = text.strip_prefix('{') {
            loop {
                // Skips `*` and `as name`.
                list = expand(list, path.clone(), found).trim_start_matches(|c| c != ',' && c != '}');
                match list.strip_prefix(',') {
                    Some(rest) => list = rest,
                    None => return list.strip_prefix('}').unwrap_or(list),
                }
            }
        }
        let (segment, rest) = text.split_at(text.find(|c| !is_name(c)).unwrap_or(text.len()));
        match segment {
            "" => return rest,
            "crate" => path.truncate(1),
            "super" => drop(path.pop()),
            "self" => {}
            _ => path.push(segment),
        }
        let Some(rest) = rest.strip_prefix("::").filter(|rest| !rest.starts_with(['*', '<'])) else {
            found(path);
            return rest;
        };
        text = rest;
    }
}

fn is_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// The layer of all modules that a table does not list. They may not use each other.
const OTHERS: &str = "*";

/// A folder, the path of its module, and its layers from the top. A layer also lists the names that re-export it.
const LAYERS: &[(&str, &str, &[&str])] = &[
    ("thalweg/cli/src/", "crate::", &["kafka_scripts", "parser", OTHERS, "shared"]),
    (
        "thalweg/node/src/",
        "crate::node::",
        &["startup", "http", "joining", "identity", "recovery", "clock_watch", "data_dir", "process", "config"],
    ),
    (
        "libs/storage/src/",
        "crate::",
        &[
            "dir LogDir",
            "log PartitionLog FlushTicket",
            "cleaner",
            "recovery",
            "journal",
            "dir_state",
            "view ReadView",
            "producers ProducerState",
            "epochs",
            "segment",
            "retention",
            "config LogConfig",
            "index",
            "partition_dir",
            "checkpoint",
            "error",
        ],
    ),
    (
        "broker/src/",
        "crate::",
        &[
            "shell services tiers",
            "node Broker topic_metrics",
            "network",
            "api Services",
            "share",
            "link",
            "replication",
            "tier",
            "partition",
            "cluster",
            "transport",
            "machine",
            "config metrics error readiness",
        ],
    ),
    (
        "broker/src/api/",
        "crate::api::",
        &[
            "dispatch documented",
            "api_versions",
            "topic_ids sasl switched_off",
            "inspect",
            "admin",
            "shares",
            "data",
            "transactions",
            "groups",
            "access HttpRoute SchemaAccess SchemaOperation",
            "ignored_settings offsets_topic",
            "config_resource",
            "admin_calls",
            "acl_records addresses authorized_operations group_gateway ingest quotas",
            "testing",
            "services",
            "state DenialLimit",
            "caller re2",
            "request tally ConnectionInfo",
        ],
    ),
    (
        "coordinator/src/shell/",
        "crate::shell::",
        &["coordinator", "grpc", "leader", "restore", "backup", "membership", "raft"],
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn count(name: &str, text: &str) -> usize {
        let mut found = Vec::new();
        check(name, text, &mut found);
        found.len()
    }

    #[test]
    fn an_upward_import_is_found_in_each_spelling() {
        for text in
            ["use crate::api::x;", "use crate::{\n    cluster::x,\n    Services,\n};", "super::super::node::f();"]
        {
            assert_eq!(count("broker/src/partition/reader.rs", text), 1, "{text}");
        }
        assert_eq!(count("coordinator/src/shell/raft/mod.rs", "use super::grpc;"), 1);
        assert_eq!(count("broker/src/api/access/audit/mod.rs", "use crate::api::admin::create_acls;"), 1);
        assert_eq!(count("broker/src/api/services.rs", "use super::access::audit;"), 1);
    }

    #[test]
    fn nested_lists_and_relative_paths_are_resolved() {
        for (text, expected) in [
            ("use crate::{machine::{isr, lease}, api::{data::fetch}};", 1),
            ("use crate::{machine::{api, node as other}, cluster::*,};", 0),
            ("use super::{super::{super::{tier::*}}};", 1),
            ("use self::super::super::super::node;", 1),
            ("use super::super::{api, node};", 0),
        ] {
            assert_eq!(count("broker/src/partition/scrub/walk.rs", text), expected, "{text}");
        }
    }

    #[test]
    fn nouns_of_the_command_line_may_not_use_each_other() {
        for (text, expected) in [
            ("use crate::{shared::output, group::list};", 1),
            ("super::super::group::list::run();", 1),
            ("use crate::topic::lines; use super::start; use crate::shared::output;", 0),
        ] {
            assert_eq!(count("thalweg/cli/src/topic/list.rs", text), expected, "{text}");
        }
        assert_eq!(count("thalweg/cli/src/shared/output.rs", "use crate::topic;"), 1);
    }

    #[test]
    fn downward_imports_and_comments_are_allowed() {
        assert_eq!(
            count("broker/src/partition/reader.rs", "use crate::cluster::x; // crate::api\nuse super::node;"),
            0
        );
    }
}
