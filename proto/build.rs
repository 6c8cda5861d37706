//! Compiles the contracts without protoc.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let entries = std::fs::read_dir("proto/thalweg/v1")?;
    let mut files = entries.map(|entry| entry.map(|entry| entry.path())).collect::<Result<Vec<_>, _>>()?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    let descriptors = protox::compile(files, ["proto"])?;
    let with_secrets =
        [".thalweg.v1.ScramCredentialRecord", ".thalweg.v1.DecoyKeyRecord", ".thalweg.v1.FetchCaKeyResponse"];
    tonic_prost_build::configure()
        .build_server(false)
        .skip_debug(with_secrets)
        .boxed(".thalweg.v1.ConsumerMemberRecord.member")
        .boxed(".thalweg.v1.ChangeConsumerGroup.classic")
        .boxed(".thalweg.v1.StreamsMemberChange.member")
        .boxed(".thalweg.v1.Command.kind.change_link")
        .boxed(".thalweg.v1.LinkChange.kind.update")
        .boxed(".thalweg.v1.ResetPartition.former_state")
        .boxed(".thalweg.v1.RestorableRecord.part.topic")
        .boxed(".thalweg.v1.RestorableChange.kind.undelete")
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
        .out_dir(servers)
        .compile_fds(descriptors)?;
    Ok(())
}
