//! `links check`: whether a failover would work now, and what is missing.

use std::time::Duration;

use liftbridge_client::{CheckedLink, LinkFinding, LinkReadiness, Links};
use serde_json::{Value, json};

use super::fact_view;
use crate::failure::Failure;
use crate::output::{Output, printable};
use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Only this link.
    link: Option<String>,
    /// A link with more lag is not ready. Default: 30s.
    #[arg(long, value_parser = values::duration, value_name = "TIME")]
    max_lag: Option<Duration>,
}

pub(super) async fn run(links: &Links, arguments: Arguments, output: &mut Output) -> Result<(), Failure> {
    let check = links.check(arguments.link.as_deref(), arguments.max_lag).await?;
    let view = json!({ "ready": check.is_ready, "links": Vec::from_iter(check.links.iter().map(link_view)) });
    let printed = output.result(&view, || Vec::from_iter(check.links.iter().map(link_text)).join("\n\n"));
    // A closed pipe counts as success, so it must not take the place of the verdict.
    if check.is_ready {
        return printed;
    }

    let reason = if check.links.iter().all(|link| link.switch == LinkReadiness::Unused) {
        "there is nothing to fail over: run the check in the cluster that has the mirrors"
    } else if check.links.iter().any(|link| [link.switch, link.takeover].contains(&LinkReadiness::NotReady)) {
        "not ready for a failover"
    } else {
        "it is unknown whether a failover would work"
    };
    Err(Failure::Handover(reason.to_owned()))
}

fn link_view(link: &CheckedLink) -> Value {
    let mut facts = Vec::new();
    for finding in &link.findings {
        let mut view = fact_view(&finding.fact);
        view["switch"] = finding.switch.name().into();
        view["takeover"] = finding.takeover.name().into();
        facts.push(view);
    }
    json!({ "link": link.link, "switch": link.switch.name(), "takeover": link.takeover.name(), "facts": facts })
}

fn link_text(link: &CheckedLink) -> String {
    let name = printable(&link.link);
    if link.switch == LinkReadiness::Unused {
        return format!("{name}  copies no stream to this cluster");
    }
    let mut lines = vec![format!("{name}  switch: {}  takeover: {}", link.switch.name(), link.takeover.name())];
    for finding in &link.findings {
        lines.push(format!("  {:<9} {}", label(finding), printable(&finding.fact.text)));
    }
    lines.join("\n")
}

/// Which kind of failover a finding stands in the way of.
fn label(finding: &LinkFinding) -> &'static str {
    match (finding.switch, finding.takeover) {
        (LinkReadiness::NotReady, LinkReadiness::NotReady) => "both:",
        (LinkReadiness::NotReady, _) => "switch:",
        (_, LinkReadiness::NotReady) => "takeover:",
        (LinkReadiness::Ready, LinkReadiness::Ready) => "warning:",
        _ => "unknown:",
    }
}
