//! Packs the Helm chart, and renders it for users without Helm.

use std::process::Command;

use super::files::{copy_tree, write};
use super::release::{Release, VERSION};
use crate::workspace::{Failure, output_of, root};

/// Returns the names of the package and of the manifests.
pub(super) fn pack(release: &Release) -> Result<[String; 2], Failure> {
    // `helm package` would store the times of the files. The copy also replaces the link to the alerts by its file.
    let folder = release.work().join("chart");
    copy_tree(&root().join("ops/chart"), &folder.join("liftbridge"))?;
    let package = format!("liftbridge-{VERSION}.tgz");
    release.tar(&folder, &package)?;

    let helm = |command: &[&str]| output_of(Command::new("helm").args(command).current_dir(&release.out));
    let description = helm(&["show", "chart", &package])?;
    for line in ["version", "appVersion"].map(|field| format!("{field}: {VERSION}")) {
        if !description.lines().any(|found| found == line) {
            return Err(Failure(format!("`ops/chart/Chart.yaml` needs the line `{line}`")));
        }
    }
    // A secret in a published file is no secret. So the user creates it.
    let rendered = helm(&["template", "liftbridge", &package, "--set", "existingSecret=liftbridge"])?;
    let advice = "# Create the servers' secret before you apply this file:\n\
                  #   kubectl create secret generic liftbridge --from-literal=secret=\"$(openssl rand -hex 24)\"\n";
    let manifests = format!("liftbridge-{VERSION}-kubernetes.yaml");
    write(&release.out.join(&manifests), format!("{advice}{rendered}"))?;
    Ok([package, manifests])
}
