//! Checks that `src/generated` is up to date with the `.proto` files.

use std::fs;
use std::path::Path;

/// The package of the Liftbridge API. The messages of the package `liftbridge.v1` use types from it.
const API: &str = "proto";

/// Generates the code of all packages in `folder`.
fn generate(folder: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "api.proto",
        "liftbridge/v1/admin.proto",
        "liftbridge/v1/metadata.proto",
        "liftbridge/v1/raft.proto",
        "liftbridge/v1/peer.proto",
        "liftbridge/v1/nats.proto",
        "liftbridge/v1/batches.proto",
        "liftbridge/v1/access.proto",
        "liftbridge/v1/producers.proto",
        "liftbridge/v1/operations.proto",
        "liftbridge/v1/archive.proto",
        "liftbridge/v1/transactions.proto",
        "liftbridge/v1/queues.proto",
        "liftbridge/v1/schemas.proto",
        "liftbridge/v1/links.proto",
        "liftbridge/v1/tables.proto",
    ];
    let mut ours = protox::compile(files, [env!("CARGO_MANIFEST_DIR")])?;
    let mut api = ours.clone();
    api.file.retain(|file| file.package() == API);
    // Our own package uses only the message types of the API. Without this, the code of its service would be
    // generated twice.
    ours.file.iter_mut().filter(|file| file.package() == API).for_each(|file| file.service.clear());
    let code = || tonic_prost_build::configure().bytes(".").out_dir(folder);
    code().compile_fds(api)?;
    code().extern_path(format!(".{API}"), "crate::api").compile_fds(ours)?;
    Ok(())
}

/// The expression with which tonic's code for each RPC makes its codec.
const TYPED_CODEC: &str = "tonic_prost::ProstCodec::default()";

/// Sends the unary calls of generated code through `src/untyped.rs`, which says why.
fn with_untyped_unary_calls(code: &str) -> String {
    let mut parts = code.split(TYPED_CODEC);
    let mut changed = parts.next().unwrap_or_default().to_owned();
    // Each further part begins with the rest of one RPC.
    for part in parts {
        let untyped = part
            .replace("grpc.unary(method, req)", "grpc.unary(crate::untyped::UntypedService::new(method), req)")
            .replace("self.inner.unary(req, path, codec)", "crate::untyped::call(&mut self.inner, req, path, codec)");
        changed += if untyped == part { TYPED_CODEC } else { "crate::untyped::UntypedCodec" };
        changed += &untyped;
    }
    let replaced_count = changed.matches("crate::untyped::UntypedCodec").count();
    assert_eq!(replaced_count, code.matches(".unary(").count(), "tonic now writes unary calls in another way");
    changed
}

#[test]
fn generated_code_follows_the_proto_files() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    generate(folder.path())?;
    let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/generated");
    let mut outdated = Vec::new();
    for file in ["proto.rs", "liftbridge.v1.rs"] {
        let code = with_untyped_unary_calls(&fs::read_to_string(folder.path().join(file))?);
        if fs::read_to_string(kept.join(file)).ok().as_ref() != Some(&code) {
            fs::write(kept.join(file), code)?;
            outdated.push(file);
        }
    }
    assert!(outdated.is_empty(), "{outdated:?} did not follow the .proto files and were written anew: commit them");
    Ok(())
}
