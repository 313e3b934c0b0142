//! The authorizer's rules, and its index against a linear scan.

use proptest::prelude::*;
use proptest::sample::select;
use security::Operation::*;
use security::{
    Acl, AclFilter, Authorizer, Client, Identity, Operation, PatternFilter, PatternType,
    Permission, Principal, Resource, ResourceType, SecurityImage, SecurityRecord,
};

/// Parses `Allow User:a * Read Literal t`, an ACL on topics.
pub fn acl(text: &str) -> Acl {
    fn named<T: Copy + ToString>(all: &[T], name: &str) -> T {
        *all.iter().find(|it| it.to_string() == name).unwrap()
    }
    let words: Vec<&str> = text.split(' ').collect();
    Acl {
        permission: named(Permission::ALL, words[0]),
        principal: Principal::parse(words[1]).unwrap(),
        host: words[2].to_owned(),
        operation: named(Operation::ALL, words[3]),
        pattern_type: named(PatternType::ALL, words[4]),
        resource_type: ResourceType::Topic,
        resource_name: words[5].to_owned(),
    }
}

fn image(acls: &[&str]) -> SecurityImage {
    let mut image = SecurityImage::default();
    acls.iter().for_each(|text| image.apply(&SecurityRecord::CreateAcl(acl(text))));
    image
}

fn client(identity: &Identity) -> Client<'_> {
    Client { identity, address: "::ffff:10.0.0.1".parse().unwrap() }
}

/// What user `a` at 10.0.0.1 may do to a topic.
fn permitted(authorizer: &Authorizer, image: &SecurityImage, topic: &str) -> Vec<Operation> {
    let identity = Identity::new(Principal::user("a"));
    let set = authorizer.permitted(image, client(&identity), Resource::topic(topic));
    let set = set.intersection(ResourceType::Topic.operations());
    Operation::ALL.iter().copied().filter(|operation| set.contains(*operation)).collect()
}

#[test]
fn grants_imply_describe_but_denials_do_not_and_a_denial_wins() {
    let check = |acls: &[&str]| permitted(&Authorizer::default(), &image(acls), "orders");
    assert_eq!(check(&["Allow User:a * Read Literal orders"]), [Read, Describe]);
    assert_eq!(
        check(&["Allow User:* * AlterConfigs Prefixed or"]),
        [DescribeConfigs, AlterConfigs]
    );
    assert_eq!(
        check(&["Allow User:a * Read Literal *", "Deny User:a * Read Prefixed o"]),
        [Describe]
    );
    assert_eq!(check(&["Allow User:a * All Literal orders", "Deny User:* * All Literal *"]), []);
    assert_eq!(check(&["Allow User:a 10.0.0.1 Create Literal orders"]), [Create]);
    assert_eq!(check(&["Allow User:a 10.0.0.2 Create Literal orders"]), []);
    assert_eq!(check(&["Allow User:a * Read Literal order", "Allow User:a * Read Prefixed *"]), []);
}

#[test]
fn a_subnet_allows_and_denies_exactly_its_addresses() {
    let identity = Identity::new(Principal::user("a"));
    for (subnet, inside, outside) in [
        ("10.0.0.0/8", "10.255.255.255", "11.0.0.0"),
        ("10.0.0.200/25", "::ffff:10.0.0.128", "10.0.0.127"),
        ("010.0.0.1/32", "10.0.0.1", "10.0.0.0"),
        ("0.0.0.0/0", "255.0.0.1", "::1"),
        ("::/0", "ffff::1", "::ffff:10.0.0.1"),
        ("2001:DB8::/33", "2001:db8:7fff::1", "2001:db8:8000::"),
        ("[::1]/128", "::1", "::"),
        ("::ffff:10.0.0.0/104", "10.1.2.3", "11.1.2.3"),
    ] {
        let may_write = |acls: &[&str]| {
            [inside, outside].map(|address| {
                let client = Client { identity: &identity, address: address.parse().unwrap() };
                let topic = Resource::topic("t");
                Authorizer::default().permitted(&image(acls), client, topic).contains(Write)
            })
        };
        let [allow, deny] =
            ["Allow", "Deny"].map(|it| format!("{it} User:a {subnet} Write Literal t"));
        assert_eq!(acl(&allow).validate(), Ok(()));
        assert_eq!(may_write(&[&allow]), [true, false], "{subnet}");
        assert_eq!(may_write(&["Allow User:a * All Literal t", &deny]), [false, true], "{subnet}");
    }
}

#[test]
fn a_malformed_subnet_is_rejected() {
    let hosts = "1.0.0.0/33 ::/129 1.0.0/8 256.0.0.0/8 1.0.0.0/ /8 */8 ::/-1 1.0.0.0/+8 ::/8/8 a/8";
    for host in hosts.split(' ').chain(["::ffff:1.0.0.0/8"]) {
        assert!(acl(&format!("Deny User:a {host} All Literal t")).validate().is_err(), "{host}");
    }
}

#[test]
fn super_users_bypass_acls_and_an_open_default_ends_with_the_first_acl() {
    let open = Authorizer { allow_if_no_acl: true, ..Authorizer::default() };
    let image = image(&["Allow User:b * Read Prefixed or", "Deny User:a * All Literal x"]);
    assert_eq!(permitted(&open, &image, "orders"), []);
    assert_eq!(permitted(&open, &image, "other").len(), 8);
    assert_eq!(permitted(&Authorizer::default(), &image, "other"), []);
    let root = Authorizer { super_users: [Principal::user("a")].into(), allow_if_no_acl: false };
    assert_eq!(permitted(&root, &image, "x").len(), 8);
}

#[test]
fn stored_and_claimed_roles_grant_and_deny() {
    let mut image = image(&["Allow Role:r * Write Literal t", "Deny Role:ban * All Literal t"]);
    let (role, member) = (Principal::role("r"), Principal::user("a"));
    let authorizer = Authorizer::default();
    image.apply(&SecurityRecord::AddRoleMember { role: role.clone(), member: member.clone() });
    assert_eq!(permitted(&authorizer, &image, "t"), [Write, Describe]);
    let writes = |image: &SecurityImage, claim: &str| {
        let identity =
            Identity { roles: vec![Principal::role(claim)], ..Identity::new(Principal::user("a")) };
        authorizer.allows(image, client(&identity), Write, Resource::topic("t"))
    };
    assert!(!writes(&image, "ban"));
    image.apply(&SecurityRecord::RemoveRoleMember { role, member });
    assert!(writes(&image, "r") && !writes(&image, "other"));
}

#[test]
fn writing_to_any_topic_needs_a_grant_that_no_denial_covers() {
    let identity = Identity::new(Principal::user("a"));
    let any = |acls: &[&str]| {
        Authorizer::default().allows_any(
            &image(acls),
            client(&identity),
            Write,
            ResourceType::Topic,
        )
    };
    let (literal, prefixed) = ("Allow User:a * Write Literal ab", "Allow User:a * All Prefixed ab");
    assert!(!any(&["Allow User:a * Read Literal ab", "Allow User:b * Write Literal *"]));
    assert!(any(&[literal]) && any(&[prefixed]) && any(&["Allow User:* * Write Literal *"]));
    assert!(!any(&[literal, "Deny User:a * Write Literal ab"]));
    assert!(any(&[prefixed, "Deny User:a * Write Literal ab"]));
    assert!(!any(&[literal, prefixed, "Deny User:a * Write Prefixed a"]));
    assert!(!any(&[literal, prefixed, "Deny User:a * Write Literal *"]));
}

fn applies(acl: &Acl, name: &str) -> bool {
    match acl.pattern_type {
        PatternType::Literal => acl.resource_name == name || acl.resource_name == "*",
        PatternType::Prefixed => name.starts_with(&acl.resource_name),
    }
}

fn any_name() -> impl Strategy<Value = String> {
    prop::collection::vec(select(&['a', 'b', 'é', 'è', '*'][..]), 1..4).prop_map(String::from_iter)
}

fn any_acl() -> impl Strategy<Value = Acl> {
    let permission = select(&["Allow", "Allow", "Deny"][..]);
    let principal = select(&["User:a", "User:b", "User:*"][..]);
    let rest = (select(&["*", "10.0.0.1", "10.0.0.2"][..]), select(&[Read, Write, All][..]));
    (permission, principal, rest, select(PatternType::ALL), any_name()).prop_map(
        |(permission, principal, (host, operation), pattern, name)| {
            acl(&format!("{permission} {principal} {host} {operation} {pattern} {name}"))
        },
    )
}

proptest! {
    #[test]
    fn the_index_agrees_with_a_linear_scan(
        created in prop::collection::vec(any_acl(), 0..80),
        deleted in 0..20usize,
        name in any_name(),
    ) {
        let mut image = SecurityImage::default();
        created.iter().for_each(|acl| image.apply(&SecurityRecord::CreateAcl(acl.clone())));
        let mut left: std::collections::BTreeSet<&Acl> = created.iter().collect();
        for acl in created.iter().take(deleted) {
            image.apply(&SecurityRecord::DeleteAcl(acl.clone()));
            left.remove(acl);
        }
        prop_assert_eq!(image.acls().len(), left.len());

        left.retain(|acl| applies(acl, &name));
        let (resource_name, pattern) = (Some(name.clone()), PatternFilter::Match);
        let mut found = image.acls().matching(&AclFilter { resource_name, pattern, ..AclFilter::default() });
        found.sort();
        prop_assert_eq!(found.iter().collect::<Vec<_>>(), left.iter().copied().collect::<Vec<_>>());

        left.retain(|acl| acl.principal.name() != "b" && acl.host != "10.0.0.2" && acl.operation != Write);
        let expected = !left.is_empty() && left.iter().all(|acl| acl.permission == Permission::Allow);
        prop_assert_eq!(permitted(&Authorizer::default(), &image, &name).contains(&Read), expected);
    }
}

#[test]
fn the_roles_of_a_delegation_token_deny_but_do_not_grant() {
    let image = image(&[
        "Allow User:* * Read Literal t",
        "Allow Role:temps * Write Literal t",
        "Deny Role:temps * Read Literal t",
        "Deny User:b * All Literal t",
    ]);
    let super_users = [Principal::role("admins")].into();
    let authorizer = Authorizer { super_users, ..Authorizer::default() };
    let rights = |role: &str| {
        let roles = vec![Principal::role(role)];
        let identity = Identity { roles, via_token: true, ..Identity::new(Principal::user("a")) };
        let set = authorizer.permitted(&image, client(&identity), Resource::topic("t"));
        [Describe, Read, Write].map(|operation| set.contains(operation))
    };
    assert_eq!(rights("temps"), [true, false, false]);
    assert_eq!(rights(Identity::UNKNOWN_ROLES), [true, false, false]);
    assert_eq!(rights("admins"), [true, true, false]);
}
