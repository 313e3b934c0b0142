//! The CPU time that 10,000 ACLs add to a produce request of one small record.

use anyhow::{Context, Result, ensure};
use protocol::messages::CreateAclsRequest;
use protocol::messages::create_acls_request::AclCreation;

use crate::results::Sample;
use crate::scenarios::writes::unbatched;
use crate::stage::{Settings, on_clean_stage, warm_up};
use crate::systems::{Cluster, Place};
use crate::wire::{Admin, text};

const ACLS: usize = 10_000;
/// The load is anonymous and no super user. It may change the cluster, which has no ACL.
const AUTHORIZER: &str = "\nallow.everyone.if.no.acl.found=true\n\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const ALL: i8 = 2;
const ALLOW: i8 = 3;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let without = measure(false, place, settings)?;
    let mut with = measure(true, place, settings)?;
    let cpu = |of: &Sample| of.metrics.get("CPU per request").copied().context("no requests");
    for (with, without) in with.iter_mut().zip(&without) {
        with.set("CPU over no authorizer", 100.0 * (cpu(with)? / cpu(without)? - 1.0));
    }
    Ok(without.into_iter().chain(with).collect())
}

fn measure(has_acls: bool, place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let cluster =
        Cluster::configured(place, |it| it.add_settings(if has_acls { AUTHORIZER } else { "" }))?;
    if has_acls {
        create_acls(&mut cluster.ready()?)?;
    }
    warm_up(&cluster, settings)?;
    let mut samples = settings
        .for_each_durability(|it| on_clean_stage(&cluster, it, settings, unbatched::run))?;
    for sample in &mut samples {
        sample.id.point = if has_acls { "10 000 ACLs" } else { "no authorizer" }.to_owned();
    }
    Ok(samples)
}

/// One ACL allows the load. The others are for other users: on its topics, on other topics, and on
/// other prefixes.
fn create_acls(admin: &mut Admin) -> Result<()> {
    let creation = |number: usize| {
        let (pattern, name) = match number % 3 {
            0 => (PREFIXED, "bench-".to_owned()),
            1 => (LITERAL, format!("bench-topic-{number}")),
            _ => (PREFIXED, format!("bench-team-{number}")),
        };
        let user = if number == 0 { "ANONYMOUS".to_owned() } else { format!("user-{number}") };
        AclCreation::default()
            .with_resource_type(TOPIC)
            .with_resource_pattern_type(pattern)
            .with_resource_name(text(&name))
            .with_principal(text(&format!("User:{user}")))
            .with_host(text("*"))
            .with_operation(ALL)
            .with_permission_type(ALLOW)
    };
    let request = CreateAclsRequest::default().with_creations((0..ACLS).map(creation).collect());
    let failure = admin.call(3, &request)?.results.into_iter().find(|it| it.error_code != 0);
    ensure!(failure.is_none(), "cannot create the ACLs: {failure:?}");
    Ok(())
}
