//! Makes the OCI image from `ops/Dockerfile`. It needs no container engine and no registry.

use std::path::Path;
use std::process::Command;

use super::files::{copy, copy_tree, create_folder, names_in, read, set_usual_modes, write};
use super::release::{Release, VERSION};
use crate::workspace::{Failure, output_of, root};

/// Mozilla's authorities. The bundle in `/etc/ssl` also has the private authorities of the build machine.
pub(super) const AUTHORITIES: &str = "/usr/share/ca-certificates/mozilla";

/// Returns the name of the archive. The folder `image` stays in the release, as the context for other builders.
pub(super) fn pack(release: &Release, usr: &Path) -> Result<String, Failure> {
    let context = release.out.join("image");
    let files = context.join("root");
    copy_tree(&usr.join("bin"), &files)?;
    copy_tree(&usr.join("share/doc"), &files.join("usr/share/doc"))?;
    copy(&root().join("LICENSE"), &files.join("usr/share/doc/liftbridge/LICENSE"))?;
    write(&files.join("etc/ssl/certs/ca-certificates.crt"), authorities()?)?;
    create_folder(&context.join("data"))?;
    set_usual_modes(&context)?;

    let work = release.work();
    let buildah = || {
        let mut command = Command::new("buildah");
        // A store of its own leaves the user's images alone.
        command.arg("--root").arg(work.join("store")).arg("--runroot").arg(work.join("run"));
        command.args(["--storage-driver", "vfs"]);
        command
    };
    let mut build = buildah();
    build.args(["build", "--isolation", "chroot", "--layers=false", "--timestamp", &release.epoch]);
    let architecture = release.target.architecture();
    build.arg(format!("--platform=linux/{architecture}"));
    for (label, value) in [("version", VERSION), ("revision", &release.revision), ("licenses", "Apache-2.0")] {
        build.arg(format!("--label=org.opencontainers.image.{label}={value}"));
    }
    output_of(build.args(["--tag", "liftbridge", "--file"]).arg(root().join("ops/Dockerfile")).arg(&release.out))?;
    // An archive that buildah writes has the time of the build in it.
    output_of(buildah().args(["push", "liftbridge", &format!("oci:layout:liftbridge:{VERSION}")]).current_dir(&work))?;
    let name = format!("liftbridge-{VERSION}-image-{architecture}.tar");
    release.tar(&work.join("layout"), &name)?;
    Ok(name)
}

fn authorities() -> Result<String, Failure> {
    let folder = Path::new(AUTHORITIES);
    names_in(folder)?.iter().map(|name| Ok(format!("{}\n", read(&folder.join(name))?.trim_end()))).collect()
}
