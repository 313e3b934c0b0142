//! Which cluster a command reaches when flags and environment variables disagree.

use super::shell::Shell;

/// A shell whose `MILLRACE_BOOTSTRAP` is its own node, and the node of its profile `staging`.
fn two_clusters() -> (Shell, Shell) {
    let (prod, staging) = (Shell::start(&[]), Shell::start(&[]));
    prod.output("millrace topic create in-prod");
    staging.output("millrace topic create in-staging");
    prod.output(&format!("millrace profile set staging -b {}", staging.node.address));
    (prod, staging)
}

#[test]
fn a_profile_flag_wins_over_every_variable() {
    let (prod, _staging) = two_clusters();
    let list = "millrace topic list --profile staging";
    prod.transcript(&[
        &format!("{list} => in-staging"),
        &format!("MILLRACE_PROFILE=missing MILLRACE_COMMAND_CONFIG=missing {list} => in-staging"),
        &format!("MILLRACE_SASL_USER=a MILLRACE_SASL_PASSWORD=b {list} => in-staging"),
        &format!("MILLRACE_SASL_TOKEN=t {list} => in-staging"),
        &format!("{list} -b $MILLRACE_BOOTSTRAP => in-prod"),
        &format!("{list} --command-config missing !> --command-config missing"),
        "MILLRACE_PROFILE=staging millrace topic list => in-prod",
    ]);
}

#[test]
fn schema_commands_go_to_the_registry_that_flags_chose() {
    let (prod, staging) = two_clusters();
    prod.output(r#"echo '"int"' | millrace schema register in-prod -"#);
    staging.output(r#"echo '"int"' | millrace schema register in-staging -"#);
    let [prod_url, staging_url] = [&prod, &staging].map(|it| {
        it.output("millrace cluster config get millrace.registry.listen").trim().to_owned()
    });
    prod.output(&format!("echo schema.registry.url={staging_url} > staging.properties"));
    let address = &staging.node.address;
    prod.output(&format!(
        "millrace profile set full --command-config staging.properties -b {address}"
    ));
    let list = format!("MILLRACE_REGISTRY={prod_url} millrace schema list");
    prod.transcript(&[
        &format!("{list} --profile staging => in-staging"),
        &format!("{list} --command-config staging.properties => in-staging"),
        &format!("{list} --profile staging --registry {prod_url} => in-prod"),
        &format!("MILLRACE_PROFILE=full {list} => in-prod"),
        "MILLRACE_PROFILE=full millrace schema list -b $MILLRACE_BOOTSTRAP => in-prod",
    ]);
}
