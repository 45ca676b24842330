//! Makes the Debian package from the files in `ops/deb`.

use std::path::Path;
use std::process::Command;

use super::files::{copy, copy_tree, failed, files_below, read, set_usual_modes, write};
use super::release::{Release, VERSION};
use crate::workspace::{Failure, output_of, root, run};

/// Files of `ops/`, and their places in the package.
const FILES: &[(&str, &str)] = &[
    ("liftbridge.service", "usr/lib/systemd/system/liftbridge.service"),
    ("deb/liftbridge.yaml", "etc/liftbridge/liftbridge.yaml"),
    ("deb/needrestart.conf", "etc/needrestart/conf.d/liftbridge.conf"),
    ("deb/copyright", "usr/share/doc/liftbridge/copyright"),
    ("deb/lintian-overrides", "usr/share/lintian/overrides/liftbridge"),
    ("deb/conffiles", "DEBIAN/conffiles"),
    ("deb/postinst", "DEBIAN/postinst"),
    ("deb/prerm", "DEBIAN/prerm"),
    ("deb/postrm", "DEBIAN/postrm"),
];

/// Returns the name of the file.
pub(super) fn pack(release: &Release, usr: &Path, is_static: bool) -> Result<String, Failure> {
    let (tree, ops) = (release.work().join("deb"), root().join("ops"));
    // dpkg sorts `1.0.0~rc.1` before `1.0.0`, and `1.0.0-rc.1` after it.
    let version = VERSION.replace('-', "~");
    copy_tree(usr, &tree.join("usr"))?;
    FILES.iter().try_for_each(|(source, target)| copy(&ops.join(source), &tree.join(target)))?;

    let Release { revision, maintainer, date, .. } = release;
    let documents = tree.join("usr/share/doc/liftbridge");
    let entry = format!("liftbridge ({version}) stable; urgency=medium\n\n  * Built from commit {revision}.");
    write(&documents.join("changelog"), format!("{entry}\n\n -- {maintainer}  {date}\n"))?;
    let mut gzip = Command::new("gzip");
    gzip.args(["--best", "--no-name", "--recursive", "changelog", "third-party-licenses.txt", "../../man"]);
    run(gzip.current_dir(&documents))?;

    let mut installed = files_below(&tree)?;
    installed.retain(|file| !file.starts_with("DEBIAN"));
    // `dpkg --verify` reads these sums.
    write(&tree.join("DEBIAN/md5sums"), output_of(Command::new("md5sum").args(&installed).current_dir(&tree))?)?;
    // `du` would give another size on another file system.
    let mut kibibytes = 0;
    for path in installed.iter().map(|file| tree.join(file)) {
        kibibytes += path.metadata().map_err(failed("measure", &path))?.len().div_ceil(1024);
    }
    let control = read(&ops.join("deb/control"))?
        .replace("@VERSION@", &version)
        .replace("@ARCHITECTURE@", release.target.architecture())
        .replace("@MAINTAINER@", maintainer)
        .replace("@KIBIBYTES@", &kibibytes.to_string())
        .replace("@LIBRARIES@", if is_static { "" } else { ", libc6, libgcc-s1" });
    write(&tree.join("DEBIAN/control"), control)?;

    set_usual_modes(&tree)?;
    // dpkg-deb lowers only the times that are later than the commit's.
    let time = format!("--date=@{}", release.epoch);
    run(Command::new("find").arg(&tree).args(["-exec", "touch", &time, "{}", "+"]))?;
    let name = format!("liftbridge_{version}_{}.deb", release.target.architecture());
    let mut build = Command::new("dpkg-deb");
    build.args(["--root-owner-group", "-Zgzip", "-z6", "--build"]).arg(&tree).arg(release.out.join(&name));
    output_of(build.env("SOURCE_DATE_EPOCH", &release.epoch))?;
    Ok(name)
}
