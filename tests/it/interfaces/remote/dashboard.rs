//! Tests of what the dashboard selects and shows, with and without a sign-in.

use nix::unistd::{Uid, User};

use super::Cluster;
use crate::support::commands::words;
use crate::support::scripts::script;
use crate::support::socket_http::get;
use crate::support::test_member::{COLLECTIVE, PATIENCE, Plan, clean, run, wait_until};

/// Starts a member with two nodes in each of the racks c1 and c10, which have the groups east and west.
fn start() -> Cluster {
    let cluster = Cluster::start(1, Plan::wan);
    for line in [
        "group define east,west,spare",
        "node define c1u[1-2] groups=east rack=c1 custom.owner=physics net.ipv4_address=10.1.0.{n2}",
        "node define c10u[1-2] groups=west rack=c10 net.ipv4_address=10.0.0.{n2}",
        "node define spare1 bmc=127.0.9.1",
        "wait --managed",
    ] {
        cluster.members[0].ok(&words(line));
    }
    cluster
}

/// Returns the page for a token, or the open page if the token is empty.
fn page(cluster: &Cluster, token: &str, query: &str) -> String {
    if token.is_empty() {
        return get(&cluster.members[0], &format!("/?{query}"));
    }
    let mut curl = clean("curl");
    curl.args(["-sg", "--noproxy", "*", "--oauth2-bearer", token, "--cacert", &cluster.file("collective.pem")]);
    run(curl.arg(format!("https://{}/?{query}", cluster.hosts[0]))).stdout
}

/// Returns the element with an ID, up to the end of its section.
fn part<'a>(page: &'a str, id: &str) -> &'a str {
    let rest = page.split_once(&format!("id=\"{id}\"")).map_or("", |(_, rest)| rest);
    rest.split("</section>").next().unwrap_or_default()
}

fn listed(page: &str) -> String {
    let links = part(page, "rows").split("?node=").skip(1);
    links.filter_map(|rest| rest.split('"').next()).collect::<Vec<_>>().join(" ")
}

#[test]
fn the_filter_selects_what_the_command_line_would_and_reveals_no_attribute_on_the_open_page() {
    test_support::require!("curl");
    let cluster = start();
    let token = cluster.token("reader look");
    for token in ["", &token] {
        wait_until("the table has all nodes", PATIENCE, || page(&cluster, token, "filter=").contains("of 5 nodes"));
        for (query, nodes, explanation) in [
            ("c1", "c1u1 c1u2", "by rack"),
            ("C1+u2", "c1u2", "by rack <strong>c1</strong> and text"),
            ("west", "c10u1 c10u2", "by noderange"),
            ("east+WEST", "", "by noderange"),
            ("east,west,-c1u1&sort=-node", "c10u2 c10u1 c1u2", "by noderange"),
            ("spare", "", "by noderange"),
            ("spar", "spare1", "by text"),
            ("rack+c10", "c10u1 c10u2", "by rack"),
            (&"n".repeat(201), "", "longer than 200 characters"),
        ] {
            let page = page(&cluster, token, &format!("filter={query}"));
            assert!(listed(&page) == nodes && page.contains(explanation), "{query}: {}", part(&page, "rows"));
        }
    }

    for filter in ["custom.owner%3Dphysics", "east@(custom.owner!~x)", "~^c1u", "/c1u"] {
        let query = format!("filter={filter}");
        assert_eq!(listed(&page(&cluster, &token, &query)), "c1u1 c1u2", "{filter}");
        let open = page(&cluster, "", &query);
        assert!(listed(&open).is_empty() && open.contains("need a sign-in"), "{filter}: {}", part(&open, "rows"));
    }
    assert!(page(&cluster, &token, "filter=east,-wets").contains("did you mean west?"));
    assert!(page(&cluster, "", "filter=east,-wets").contains("not a node or group"));
    cluster.members[0].ok(&words("group define slipped noderange=east,-custom.owner=phsyics"));
    for filter in ["east,-custom.owner%3Dphsyics", "slipped"] {
        assert!(page(&cluster, &token, &format!("filter={filter}")).contains("did you mean physics?"), "{filter}");
    }
    assert!(!page(&cluster, "", "filter=slipped").contains("physics"));
    assert!(!page(&cluster, &token, "filter=east,-spare").contains("message warning"));

    let sorted = page(&cluster, &token, "sort=address");
    assert_eq!(listed(&sorted), "c10u1 c10u2 c1u1 c1u2 spare1");
    let open = page(&cluster, "", "sort=address&filter=east,-wets") + &page(&cluster, "", "sort=address");
    assert_eq!(listed(&page(&cluster, "", "sort=address")), "spare1 c1u1 c1u2 c10u1 c10u2");
    for value in ["west", "10.1.0.2", "127.0.9.1"] {
        assert!(part(&sorted, "rows").contains(value) && !open.contains(value), "{value}");
    }
}

#[test]
fn the_filter_finds_addresses_only_for_those_who_see_them_in_the_table() {
    test_support::require!("curl");
    let cluster = start();
    cluster.members[0].ok(&words("attrib c1u1 bmc=c1u1-bmc net.ib0.ipv4_address=10.7.0.1/16 net.ipv6_address=fd00::1"));
    cluster.members[0].ok(&words("attrib c10u2 bmc=redfish://chassis.invalid:8443/Systems/2 id.serial=J3X"));
    let tokens = [cluster.token("reader look"), cluster.token("tenant look --nodes west")];
    for (filter, nodes) in [
        ("10.1.0.2", "c1u2"),
        ("10.7.0.1/16", "c1u1"),
        ("fd00::1", "c1u1"),
        ("10.0.0", "c10u1 c10u2"),
        ("127.0.9.1", "spare1"),
        ("c1u1-bmc", "c1u1"),
        ("redfish://chassis.invalid:8443/Systems/2", "c10u2"),
        ("east+10.1.0.1", "c1u1"),
        ("physics", ""),
        ("J3X", ""),
    ] {
        let query = format!("filter={filter}");
        for token in &tokens {
            wait_until(filter, PATIENCE, || listed(&page(&cluster, token, &query)) == nodes);
        }
        let open = page(&cluster, "", &query);
        assert!(listed(&open).is_empty() && open.contains("No node matches"), "{filter}: {}", part(&open, "rows"));
    }
}

#[test]
fn the_search_finds_identifiers_but_no_other_attribute() {
    test_support::require!("curl");
    let cluster = start();
    cluster.members[0].ok(&words("attrib east id.serial=J3{n2}X bmcuser=operator info.note=leaks"));
    wait_until("the nodes are loaded", PATIENCE, || page(&cluster, "", "filter=").contains("of 5 nodes"));
    for (text, title) in [
        ("j32x", "c1u2"),
        ("10.0.0.1", "c10u1"),
        ("east", "2 nodes"),
        ("J3", "Not found"),
        ("10.0.0", "Not found"),
        ("physics", "Not found"),
        ("operator", "Not found"),
        ("leaks", "Not found"),
        ("custom.owner%3Dphysics", "Not found"),
        ("east@(custom.owner%3Dphysics)", "Not found"),
    ] {
        let open = page(&cluster, "", &format!("find={text}"));
        assert!(open.contains(&format!("<h2>{title}</h2>")), "{text}: {}", part(&open, "details"));
        assert!(!open.contains("J32X") && !open.contains("10.1.0."), "{text}: {open}");
    }
}

#[test]
fn rows_give_the_reasons_of_their_nodes_and_the_open_page_has_no_address_anywhere() {
    test_support::require!("curl");
    let cluster = start();
    let member = &cluster.members[0];
    // A health warning names the BMC. An error also names another address, as it may after a change.
    let bmc = r#"case "$1 $COLLECTIVE_NODE" in
"health c1u"*) echo "warning: fan of $COLLECTIVE_NODE at host-$COLLECTIVE_NODE"; exit 1 ;;
*) echo "no answer for $COLLECTIVE_NODE from host-$COLLECTIVE_NODE or 192.0.2.9" >&2; exit 69 ;;
esac"#;
    script(&member.home().join("bin/bmc"), bmc);
    for line in [
        "attrib east,west bmc=host-{node} bmcuser=hush-user bmcpass=hush-password -y",
        "attrib east,west collective.monitor.health=5s collective.monitor.power=5s -y",
        "attrib east net.ib0.ipv4_address=10.8.0.1 net.ib1.ipv4_address=10.8.0.2 -y",
        "attrib spare1 collective.managercandidates=absent",
    ] {
        member.ok(&words(line));
    }
    let token = cluster.token("reader look");
    let nodes = ["c1u1", "c1u2", "c10u1", "c10u2"];
    let row = |page: &str, node: &str| {
        let link = format!("?node={node}\"");
        part(page, "rows").split("<tr>").find(|row| row.contains(&link)).unwrap_or_default().to_owned()
    };
    let has_reasons = |page: &str| {
        nodes[..2].iter().all(|node| row(page, node).contains(&format!("health: fan of {node} at")))
            && nodes[..2].iter().all(|node| row(page, node).contains(&format!("power: no answer for {node}")))
            && nodes[2..].iter().all(|node| row(page, node).contains(&format!("health, power: no answer for {node}")))
            && row(page, "spare1").contains("no candidate is available")
    };
    wait_until("each row has its reasons", PATIENCE * 2, || has_reasons(&page(&cluster, &token, "filter=")));

    let views = ["", "filter=", "node=c1u2", "node=c10u2", "find=everything"];
    let secrets = ["host-c1u1", "host-c1u2", "host-c10u1", "host-c10u2", "192.0.2.9", "10.8.0.1", "10.8.0.2"];
    wait_until("a token's overview has the addresses", PATIENCE, || {
        let overview = page(&cluster, &token, "");
        secrets.iter().all(|secret| overview.contains(secret))
    });
    wait_until("the open page has the causes", PATIENCE, || {
        let pages = views.map(|query| page(&cluster, "", query));
        for page in &pages {
            assert!(secrets.iter().all(|secret| !page.contains(secret)), "{page}");
        }
        nodes.iter().all(|node| pages[0].contains(&format!("no answer for {node} from (address hidden)")))
            && has_reasons(&pages[1])
            && part(&pages[2], "details").contains("fan of c1u2 at (address hidden)")
    });
}

/// The groups of three tenants, and their nodes. No noderange can fold these names.
const TENANTS: [(&str, [&str; 2]); 3] =
    [("left", ["ash", "elm"]), ("middle", ["fir", "oak"]), ("right", ["bay", "yew"])];

/// Returns a token that has a right for several noderanges. Only a user with several grants can create one.
fn token_of_user(cluster: &Cluster, right: &str, noderanges: &[&str]) -> String {
    let member = &cluster.members[0];
    let user = User::from_uid(Uid::effective()).ok().flatten();
    let user = format!("user:{}", user.map_or_else(|| Uid::effective().to_string(), |user| user.name));
    for noderange in noderanges {
        member.ok(&["rights", "grant", &user, right, "--nodes", noderange]);
    }
    let socket = member.socket().with_file_name("users.sock");
    run(clean(COLLECTIVE).arg("-s").arg(socket).args(["token", "create", right, right])).good().trim().to_owned()
}

/// Returns which parts of an overview with a search for all nodes, and of a table of reserved nodes, reveal a node.
fn traces(overview: &str, table: &str, node: &str) -> [bool; 6] {
    let names_node = |text: &str| text.split(|letter: char| !letter.is_alphanumeric()).any(|word| word == node);
    let discovered = overview.split("Discovered machines").nth(1).and_then(|rest| rest.split("</table>").next());
    [
        overview.contains(&format!("project-{node}")),
        overview.contains(&format!("reserved\" href=\"?node={node}\"")),
        names_node(part(overview, "activity")),
        discovered.is_some_and(names_node),
        part(overview, "details").split("<tr>").any(|row| names_node(row) && row.contains("reserved")),
        names_node(&listed(table)),
    ]
}

#[test]
fn tenants_see_all_of_their_own_nodes_and_nothing_of_the_others_even_from_a_cache() {
    test_support::require!("curl");
    let cluster = Cluster::start(1, Plan::wan);
    let member = &cluster.members[0];
    for (group, nodes) in TENANTS {
        member.ok(&["group", "define", group]);
        member.ok(&words(&format!(
            "node define {} groups={group} net.switch=sw1 net.switchport={{node}}",
            nodes.join(",")
        )));
    }
    // Each token with two noderanges shares one with another token. An exclusion concerns only its own noderange.
    let viewers = [
        (cluster.token("chief look"), "left middle right"),
        (token_of_user(&cluster, "switch", &["left", "middle"]), "left middle"),
        (cluster.token("left switch --nodes left"), "left"),
        (token_of_user(&cluster, "edit", &["middle", "right,-middle"]), "middle right"),
        (cluster.token("middle switch --nodes middle"), "middle"),
    ];
    for (number, node) in TENANTS.iter().flat_map(|(_, nodes)| nodes).enumerate() {
        member.ok(&words(&format!("discover saw 52:54:00:00:00:0{number} --pxe --switch sw1 --port {node}")));
        member.ok(&words(&format!("reserve {node} --for 1h project-{node}")));
    }

    // Each page follows that of another viewer at once, and its parts are cached for seconds.
    wait_until("all pages are complete", PATIENCE * 2, || {
        let mut are_complete = true;
        for (token, groups) in &viewers {
            let overview = page(&cluster, token, "find=everything");
            let table = page(&cluster, token, "filter=reserved");
            for (group, node) in TENANTS.iter().flat_map(|(group, nodes)| nodes.map(|node| (group, node))) {
                let may_see = groups.contains(group);
                let shown = traces(&overview, &table, node);
                assert!(may_see || shown == [false; 6], "the tenant of {groups} sees {node}: {shown:?}");
                are_complete &= shown == [may_see; 6];
            }
        }
        are_complete
    });

    let owner = member.json(&words("reserve"))["summary"]["reserved"][0]["reservation"]["by"].to_string();
    let owner = owner.trim_matches('"');
    for (token, node, shows_project, shows_owner) in [
        (viewers[2].0.as_str(), "elm", true, true),
        (viewers[2].0.as_str(), "yew", false, false),
        ("", "yew", true, false),
    ] {
        let page = page(&cluster, token, &format!("node={node}"));
        let details = part(&page, "details");
        assert_eq!([details.contains("project-"), details.contains(owner)], [shows_project, shows_owner], "{details}");
    }

    // A token without rights gets neither the audit log nor the cache of the open page, which has it.
    let token = cluster.token("nothing");
    wait_until("its page is complete", PATIENCE, || page(&cluster, &token, "").contains("no right to read the audit"));
}
