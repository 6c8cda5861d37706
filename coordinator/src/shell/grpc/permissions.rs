//! The roles that may call each gRPC method. A method that is missing here is denied.

use thalweg_security::subject::Role;

/// A set of kinds of caller.
pub(super) type Allowed = u8;

/// Needs TLS but no certificate; the handler checks a join token.
pub(super) const TOKEN: Allowed = 1;
const BROKER: Allowed = 2;
const COORDINATOR: Allowed = 4;
const ADMIN: Allowed = 8;

/// Brokers authorize Kafka clients themselves, so they may make the changes that those clients can ask for.
#[rustfmt::skip]
static TABLE: &[(&str, &[&str], Allowed)] = &[
    ("Raft", &["Append", "Vote", "TransferLeader", "InstallSnapshot"], COORDINATOR),
    ("Raft", &["Identify"], COORDINATOR | ADMIN),
    ("Reachability", &["ProbeVoters"], COORDINATOR),
    ("Group", &["Commit", "Heartbeat", "Join", "Sync", "Leave", "FetchOffsets", "Describe", "List", "Explain", "Delete", "DeleteOffsets"], BROKER),
    ("GroupDiagnoses", &["Report", "Diagnose"], BROKER),
    ("GroupPauses", &["Change", "Describe"], BROKER),
    ("GroupResets", &["Describe"], BROKER),
    ("Starts", &["Find", "Store", "Report"], BROKER),
    ("Lags", &["FetchPositions"], BROKER),
    ("RetentionGroups", &["FetchReadOffsets"], BROKER),
    ("GroupChanges", &["Follow"], BROKER),
    ("ConsumerGroups", &["Heartbeat", "Describe", "Rebalance", "ReportLoad"], BROKER),
    ("StreamsGroups", &["Heartbeat", "Describe"], BROKER),
    ("Shares", &["Heartbeat", "Describe", "Read", "Claim", "Write", "ListPendingDeadLetters", "Reset"], BROKER),
    ("ShareRetention", &["ListOverdue", "ReportDrained"], BROKER),
    ("Registry", &["RegisterBroker", "BrokerHeartbeat", "Feed", "AllocateProducerIds", "AlterIsr", "ReportUnreachable"], BROKER),
    ("Transactions", &["InitTransactions", "AddToTransaction", "StageOffsets", "EndTransaction", "AbortTransaction"], BROKER),
    ("Transactions", &["WatchMarkers", "ReportMarkers", "ResolveTransactions", "DescribeTransactions", "ListTransactions"], BROKER),
    ("Replicas", &["WithdrawReplicas", "ElectReplica"], BROKER),
    ("Limits", &["Change", "Report"], BROKER),
    ("Undeletion", &["Undelete", "Purge"], BROKER),
    ("Links", &["ChangeLink"], BROKER),
    ("Schemas", &["Follow", "ReadPosition", "Change"], BROKER | COORDINATOR),
    ("Tiering", &["CommitHeads", "ClaimBucket", "ForgetTopics", "BackupForBucket"], BROKER),
    ("Rebalancing", &["ReportDisk"], BROKER),
    ("Security", &["AlterSecurity"], BROKER | ADMIN),
    // A coordinator that rebuilds its store finds a confirmed leader with an empty CreateTopics.
    ("Admin", &["DescribeCoordinators", "CreateTopics"], BROKER | COORDINATOR | ADMIN),
    ("Admin", &["DeleteTopics", "CreatePartitions", "AlterConfigs", "ElectLeaders", "AlterReassignments", "Operate", "DescribeLevels", "RaiseLevel"], BROKER | ADMIN),
    ("Admin", &["AddCoordinator"], COORDINATOR | ADMIN),
    ("Admin", &["RemoveCoordinator", "TransferLeader"], ADMIN),
    ("Recovery", &["ReportLogs"], BROKER),
    ("Recovery", &["Backup"], ADMIN),
    ("Clocks", &["CompareClocks"], BROKER | COORDINATOR),
    ("Clocks", &["AcceptClocks"], ADMIN),
    ("Nodes", &["Offer"], COORDINATOR),
    ("Nodes", &["CreateToken", "ListTokens", "RevokeToken", "Join"], ADMIN),
    ("NodeOperations", &["RemoveNodes", "Diagnose"], ADMIN),
    ("Certificates", &["Enroll"], TOKEN),
    ("Certificates", &["Renew"], BROKER | COORDINATOR),
    ("Certificates", &["FetchCaKey"], COORDINATOR),
    ("Certificates", &["Revoke"], ADMIN),
];

/// `path` is `/thalweg.v1.SERVICE/METHOD`.
pub(super) fn allowed(path: &str) -> Option<Allowed> {
    let (service, method) = path.strip_prefix("/thalweg.v1.")?.split_once('/')?;
    TABLE.iter().find(|row| row.0 == service && row.1.contains(&method)).map(|row| row.2)
}

pub(super) fn includes(allowed: Allowed, role: &Role) -> bool {
    let kind = match role {
        Role::Broker(_) => BROKER,
        Role::Coordinator(_) => COORDINATOR,
        Role::Admin(_) => ADMIN,
    };
    allowed & kind != 0
}

pub(super) fn describe(allowed: Allowed) -> String {
    let names = [(TOKEN, "join token"), (BROKER, "broker"), (COORDINATOR, "coordinator"), (ADMIN, "admin")];
    names.iter().filter(|(kind, _)| allowed & kind != 0).map(|(_, name)| *name).collect::<Vec<_>>().join(" or ")
}
