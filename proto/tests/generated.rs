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

#[test]
fn generated_code_follows_the_proto_files() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    generate(folder.path())?;
    let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/generated");
    let mut outdated = Vec::new();
    for file in ["proto.rs", "liftbridge.v1.rs"] {
        let code = fs::read(folder.path().join(file))?;
        if fs::read(kept.join(file)).ok().as_ref() != Some(&code) {
            fs::write(kept.join(file), code)?;
            outdated.push(file);
        }
    }
    assert!(outdated.is_empty(), "{outdated:?} did not follow the .proto files and were written anew: commit them");
    Ok(())
}
