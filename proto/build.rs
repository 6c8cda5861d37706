//! Compiles the contracts without protoc.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "clocks",
        "common",
        "consumer",
        "record",
        "registry",
        "admin",
        "group",
        "command",
        "snapshot",
        "raft",
        "nodes",
        "certificates",
        "recovery",
        "replicas",
        "security",
        "share",
        "transaction",
    ]
    .map(|name| format!("proto/thalweg/v1/{name}.proto"));
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(&files, ["proto"])?;
    let with_secrets =
        [".thalweg.v1.ScramCredentialRecord", ".thalweg.v1.DecoyKeyRecord", ".thalweg.v1.FetchCaKeyResponse"];
    tonic_prost_build::configure()
        .skip_debug(with_secrets)
        .boxed(".thalweg.v1.ConsumerMemberRecord.member")
        .boxed(".thalweg.v1.ChangeConsumerGroup.classic")
        .bytes(".")
        .btree_map(".")
        .compile_fds(descriptors)?;
    Ok(())
}
