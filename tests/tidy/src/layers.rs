//! The order of the folders inside a crate: each may import only those after it.

/// Reports each path in `text` that leads to an earlier layer. `name` is the file's path from the repository's root.
pub fn check(name: &str, text: &str, breaches: &mut Vec<String>) {
    for (root, prefix, order) in LAYERS {
        let Some(inner) = name.strip_prefix(root) else { continue };
        let module: Vec<&str> = inner.trim_end_matches(".rs").split('/').filter(|part| *part != "mod").collect();
        let rank = |name: &str| order.iter().position(|layer| layer.split(' ').any(|one| one == name));
        let Some(own) = module.first().and_then(|first| rank(first)) else { continue };
        let code = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let code: Vec<&str> = code.lines().map(|line| line.split("//").next().unwrap_or_default()).collect();
        let code = code.join("\n");
        for start in [(*prefix).to_owned(), "super::".repeat(module.len())] {
            for (at, _) in code.match_indices(&start) {
                for target in first_segments(&code[at + start.len()..]) {
                    if rank(target).is_some_and(|other| other < own) {
                        let line = code[..at].matches('\n').count() + 1;
                        breaches.push(format!("{name}:{line}: {} may not use {target}, which is above it", module[0]));
                    }
                }
            }
        }
    }
}

/// The first name of a path, or of each path in braces.
fn first_segments(path: &str) -> Vec<&str> {
    let paths = match path.strip_prefix('{') {
        Some(list) => list.split(';').next().unwrap_or_default().split(',').collect(),
        None => vec![path],
    };
    paths
        .into_iter()
        .filter_map(|path| path.trim_start().split(|c: char| !c.is_alphanumeric() && c != '_').next())
        .collect()
}

/// A folder, the path of its module, and its layers from the top. A layer also lists the names that re-export it.
const LAYERS: [(&str, &str, &[&str]); 3] = [
    (
        "broker/src/",
        "crate::",
        &[
            "shell services tiers",
            "node Broker topic_metrics",
            "network",
            "api Services",
            "share",
            "replication",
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
            // ApiVersions lists the table of handlers, in which it has a line itself.
            "api_versions documented is_served answer answer_throttled ends_with_input",
            "topic_ids sasl",
            "inspect",
            "admin",
            "shares",
            "data",
            "transactions",
            "groups",
            "access HttpRoute",
            "config_resource",
            "admin_calls",
            "acl_records addresses authorized_operations group_gateway quotas",
            "testing",
            "services",
            "state DenialLimit",
            "caller re2",
            "context CloseReason ConnectionInfo Reply RequestContext",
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
        assert_eq!(count("broker/src/api/access/audit.rs", "use crate::api::admin::create_acls;"), 1);
        assert_eq!(count("broker/src/api/services.rs", "use super::access::audit;"), 1);
    }

    #[test]
    fn downward_imports_and_comments_are_allowed() {
        assert_eq!(
            count("broker/src/partition/reader.rs", "use crate::cluster::x; // crate::api\nuse super::node;"),
            0
        );
    }
}
