//! Tests of what the dashboard selects and shows, with and without a sign-in.

use super::Cluster;
use crate::metrics::get;
use crate::rights::words;
use crate::test_member::{PATIENCE, Plan, clean, run, wait_until};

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
        wait_until("the table has all nodes", PATIENCE, || page(&cluster, token, "").contains("of 5 nodes"));
        for (query, nodes, explanation) in [
            ("c1", "c1u1 c1u2", "by rack"),
            ("C1+u2", "c1u2", "by rack <strong>c1</strong> and text"),
            ("west", "c10u1 c10u2", "by noderange"),
            ("east+WEST", "", "by noderange"),
            ("east,west,-c1u1&sort=-node", "c10u2 c10u1 c1u2", "by noderange"),
            ("spare", "", "by noderange"),
            ("spar", "spare1", "by text"),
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
fn two_tenants_never_get_each_others_cached_page() {
    test_support::require!("curl");
    let cluster = start();
    cluster.members[0].ok(&words("reserve c1u1 --for 1h project-east"));
    cluster.members[0].ok(&words("reserve c10u1 --for 1h project-west"));
    let viewers = [
        (cluster.token("chief look"), [true, true]),
        (cluster.token("east switch --nodes east"), [true, false]),
        (cluster.token("west switch --nodes west"), [false, true]),
    ];

    // Each page follows that of another viewer at once, and the recent activity is cached for seconds.
    wait_until("all pages are complete", PATIENCE, || {
        let mut are_complete = true;
        for (token, may_see) in &viewers {
            let page = page(&cluster, token, "");
            for ((node, project), may_see) in
                [("c1u1", "project-east"), ("c10u1", "project-west")].into_iter().zip(may_see)
            {
                let is_marked = page.contains(&format!("reserved\" href=\"?node={node}\""));
                let shown = [page.contains(project), part(&page, "activity").contains(node), is_marked];
                assert!(*may_see || shown == [false; 3], "{node}: {page}");
                are_complete &= shown == [*may_see; 3];
            }
        }
        are_complete
    });
}
