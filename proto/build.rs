//! Compiles the contracts without protoc.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "clocks",
        "common",
        "consumer",
        "diagnosis",
        "extension",
        "limit",
        "link",
        "record",
        "registry",
        "admin",
        "group",
        "group_changes",
        "command",
        "snapshot",
        "raft",
        "nodes",
        "operations",
        "pause",
        "certificates",
        "rebalancing",
        "recovery",
        "replicas",
        "reset",
        "retention",
        "schema",
        "security",
        "share",
        "streams",
        "tiering",
        "transaction",
    ]
    .map(|name| format!("proto/thalweg/v1/{name}.proto"));
    println!("cargo:rerun-if-changed=proto");
    let descriptors =
        protox::compile(files.iter().map(String::as_str).chain(["proto/thalweg/metadata.proto"]), ["proto"])?;
    let with_secrets =
        [".thalweg.v1.ScramCredentialRecord", ".thalweg.v1.DecoyKeyRecord", ".thalweg.v1.FetchCaKeyResponse"];
    let hidden = [
        "CommandExtension",
        "RecordExtension",
        "BrokerAccess",
        "ClosedConnection",
        "MemberConnection",
        "CopyTime",
        "MarkSlow",
        "SlowMark",
        "SlowStage",
        "BoundsReport",
        "LogBounds",
        "TimelineUpdate",
        "GroupEvent",
        "DiagnoseGroupsRequest",
        "DiagnoseGroupsResponse",
        "GroupDiagnosis",
        "GroupMemberLoad",
        "GroupTopicCounts",
        "SelectedTopic",
        "GroupPause",
        "GroupPauseRecord",
        "ChangePause",
        "ChangePauseRequest",
        "ChangePauseResponse",
        "DescribePausesRequest",
        "DescribePausesResponse",
        "DescribedPause",
        "PauseHolder",
        "GroupReset",
        "GroupResetRecord",
        "ResetTopic",
        "ResetPartition",
        "DescribeResetRequest",
        "DescribeResetResponse",
        "LimitRecord",
        "ChangeLimit",
        "ChangeLimitResponse",
        "MarkLimit",
        "SizeReport",
        "TopicSizes",
        "LimitBytes",
        "SourceLimits",
        "ProbeVotersRequest",
        "ProbeVotersResponse",
        "ExpiredOffsets",
        "MissingItem",
        "MissingChanges",
        "SourceGroupSettings",
        "HeldOffsetsQuery",
        "TopicsHold",
        "TopicRewind",
        "PartitionRewind",
        "PartitionRates",
        "LogRewind",
        "ReadOffsetsPage",
        "TopicReadOffsets",
        "LinkChange.more",
        "LinkedItemRecord.more",
        "LinkedPartitionReport.more",
    ];
    hidden
        .iter()
        .fold(tonic_prost_build::configure(), |builder, name| {
            builder.type_attribute(format!(".thalweg.v1.{name}"), "#[doc(hidden)]")
        })
        .build_server(false)
        .skip_debug(with_secrets)
        .boxed(".thalweg.v1.ConsumerMemberRecord.member")
        .boxed(".thalweg.v1.ChangeConsumerGroup.classic")
        .boxed(".thalweg.v1.StreamsMemberChange.member")
        .boxed(".thalweg.v1.ConsumerHeartbeats.streams")
        .boxed(".thalweg.v1.ConsumerHeartbeatResults.streams")
        .client_attribute("GroupDiagnoses", "#[doc(hidden)]")
        .client_attribute("GroupPauses", "#[doc(hidden)]")
        .client_attribute("GroupResets", "#[doc(hidden)]")
        .client_attribute("Limits", "#[doc(hidden)]")
        .client_attribute("Reachability", "#[doc(hidden)]")
        .client_attribute("RetentionGroups", "#[doc(hidden)]")
        .boxed(".thalweg.v1.CommandExtension.kind.change_link")
        .boxed(".thalweg.metadata.Command.kind.change_link")
        .boxed(".thalweg.v1.LinkChange.kind.update")
        .bytes(".")
        .btree_map(".")
        .compile_fds(descriptors.clone())?;
    // A second pass, because only the servers use our codec.
    let servers = std::path::Path::new(&std::env::var("OUT_DIR")?).join("servers");
    std::fs::create_dir_all(&servers)?;
    tonic_prost_build::configure()
        .build_client(false)
        .extern_path(".thalweg.v1", "crate::v1")
        .codec_path("crate::codec::ServerCodec")
        .server_attribute("GroupDiagnoses", "#[doc(hidden)]")
        .server_attribute("GroupPauses", "#[doc(hidden)]")
        .server_attribute("GroupResets", "#[doc(hidden)]")
        .server_attribute("Limits", "#[doc(hidden)]")
        .server_attribute("Reachability", "#[doc(hidden)]")
        .server_attribute("RetentionGroups", "#[doc(hidden)]")
        .trait_attribute("GroupDiagnoses", "#[doc(hidden)]")
        .trait_attribute("GroupPauses", "#[doc(hidden)]")
        .trait_attribute("GroupResets", "#[doc(hidden)]")
        .trait_attribute("Limits", "#[doc(hidden)]")
        .trait_attribute("Reachability", "#[doc(hidden)]")
        .trait_attribute("RetentionGroups", "#[doc(hidden)]")
        .out_dir(servers)
        .compile_fds(descriptors)?;
    Ok(())
}
