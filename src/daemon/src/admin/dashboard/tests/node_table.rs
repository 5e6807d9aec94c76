//! Tests of the node table and its filter.

use collective_types::name::GroupName;

use super::*;
use crate::admin::dashboard::columns::{AttributeCells, Cells};
use crate::admin::dashboard::filter::Filter;
use crate::admin::dashboard::reasons::Reasons;
use crate::admin::dashboard::table::Table;

/// Renders the table for a filter that is no noderange.
fn render_table(overview: &Overview, selection: &Selection, cells: &AttributeCells, is_signed_in: bool) -> Html {
    let (filter, _) = Filter::of_words(overview, &selection.filter);
    Table::select(overview, selection.clone(), &filter, cells, is_signed_in).render(cells, &Reasons::new())
}

fn filtered(overview: &Overview, filter: &str, cells: &AttributeCells) -> String {
    render_table(overview, &Selection { filter: filter.to_owned(), ..Selection::default() }, cells, true).into_string()
}

/// Returns the names of the nodes in a table.
fn listed(table: &str) -> String {
    table.split("?node=").skip(1).filter_map(|rest| rest.split('"').next()).collect::<Vec<_>>().join(" ")
}

/// Returns the text of some markup.
fn without_tags(markup: &str) -> String {
    markup.split('<').map(|part| part.split_once('>').map_or(part, |(_, text)| text)).collect()
}

/// Returns racks from their rooms, rows and names, each with one node at unit 1.
fn overview_of(racks: &[[&str; 4]]) -> Overview {
    let rack = |[room, row, name, node_name]: &[&str; 4]| Rack {
        room: (*room).to_owned(),
        row: (*row).to_owned(),
        ..rack(name, vec![node(node_name, Some(1), 1, Condition::Ok)])
    };
    Overview { racks: racks.iter().map(rack).collect(), ..Overview::default() }
}

#[test]
fn a_rack_is_its_room_row_and_name() {
    let mut overview = overview_of(&[
        ["", "", "R2", "cn0"],
        ["Hall A", "", "", "cn1"],
        ["Hall A", "B", "R1", "cn2"],
        ["Hall A", "C", "R1", "cn3"],
        ["Hall A", "C", "R2", "cn4"],
        ["Hall B", "A", "R1", "cn5"],
        ["Hall B", "C", "r1", "cn6"],
        ["Hall B", "D", "Rack 7", "cn7u10"],
    ]);
    overview.racks[7].nodes[0].unit = Some(10);
    overview.groups.push(GroupName::new("r2").expect("a name"));
    for (filter, nodes, explanation) in [
        ("R1", "cn2 cn3 cn5", "3 racks: Hall A · Row B · R1, Hall A · Row C · R1, Hall B · Row A · R1."),
        ("r1", "cn6", "by rack Hall B · Row C · r1."),
        ("C R1", "cn3", "by rack Hall A · Row C · R1."),
        ("R1 C", "cn3", "by rack Hall A · Row C · R1."),
        ("Hall A R1", "cn2 cn3", "2 racks"),
        ("Hall A B R1", "cn2", "by rack"),
        ("hall b a r1 u1", "cn5", "and unit 1."),
        ("Hall A · Row C · R1", "cn3", "by rack"),
        ("room Hall B row D rack Rack 7", "cn7u10", "by rack"),
        ("Rack 7 U1", "", "and unit 1."),
        ("7", "cn7u10", "by rack"),
        ("c", "cn3 cn4 cn6", "2 rows: Hall A · Row C, Hall B · Row C."),
        ("Hall A", "cn1 cn2 cn3 cn4", "by room Hall A."),
        ("Hall A cn1", "cn1", "and text cn1"),
        ("D R1", "", "location D R1, which does not exist."),
        ("rack R2", "cn0", "by rack R2 (not Hall A · Row C · R2)."),
        ("C R2", "cn4", "by rack"),
        ("cn", "cn0 cn1 cn2 cn3 cn4 cn5 cn6 cn7u10", "parts of names."),
    ] {
        let table = filtered(&overview, filter, &AttributeCells::new());
        assert_eq!(listed(&table), nodes, "{filter}");
        assert!(without_tags(&table).contains(explanation), "{filter}: {table}");
    }
    assert_eq!(Filter::of_words(&overview, "R2 off").1.as_deref(), Some("@r2"));
}

#[test]
fn each_rack_is_selected_by_its_location_in_the_table_and_by_its_link() {
    // The same names occur as rooms, rows and racks.
    let mut overview = Overview::default();
    for room in ["", "1", "2", "Hall 1"] {
        for row in ["1", "2", "Row 3"] {
            for name in ["1", "2", "Rack 3"] {
                overview.racks.extend(overview_of(&[[room, row, name, &format!("n{}", overview.racks.len())]]).racks);
            }
        }
    }
    for rack in &overview.racks {
        let link = location::table_link(rack).replace("?filter=", "").replace("%20", " ");
        for filter in [format!("{} {} {} U1", rack.room, rack.row, rack.name), link] {
            let table = filtered(&overview, &filter, &AttributeCells::new());
            assert_eq!(listed(&table), rack.nodes[0].name.as_str(), "{filter}");
        }
    }
}

#[test]
fn a_filter_that_finds_several_racks_of_one_name_counts_them() {
    let overview = overview_of(&[["", "C", "R1", "gpu1"], ["", "D", "R1", "gpu2"], ["", "D", "R2", "cpu1"]]);
    for (filter, counts) in [("gpu", true), ("gpu1", false), ("pu", false)] {
        let table = without_tags(&filtered(&overview, filter, &AttributeCells::new()));
        assert_eq!(table.contains("These nodes are in 2 racks: Row C · R1, Row D · R1."), counts, "{table}");
        assert_eq!(table.contains("racks"), counts, "{table}");
    }
}

#[test]
fn the_filter_finds_each_address_and_no_longer_one() {
    let nodes = [
        ("a", "10.0.1.1/24, 10.9.0.1, fd00::1/64", "192.0.2.1:6231"),
        ("b", "10.0.1.10, fd00::1:5", "192.0.2.1:6232"),
        ("c", "10.0.10.1", "redfish://Chassis.example.org/Systems/1"),
        ("d10", "", "redfish://Chassis.example.org/Systems/10"),
    ];
    let racks = vec![rack("", nodes.map(|(name, ..)| node(name, None, 1, Condition::Ok)).into())];
    let overview = Overview { racks, ..Overview::default() };
    let cells = AttributeCells::from(nodes.map(|(name, addresses, bmc)| {
        (name.to_owned(), Cells { addresses: addresses.to_owned(), bmc: bmc.to_owned(), ..Cells::default() })
    }));
    for (filter, expected) in [
        ("10.0.1.1", "a"),
        ("10.0.1.1/24, 10.9.0.1,", "a"),
        ("10.9.0.1", "a"),
        ("FD00:0::1", "a"),
        ("10.0.1", "a b"),
        ("10.0.", "a b c"),
        ("0.1.1", ""),
        ("10", "d10"),
        ("192.0.2.1", "a b"),
        ("192.0.2.1:6232", "b"),
        ("chassis", "c d10"),
        ("redfish://chassis.example.org/Systems/1", "c"),
        ("é ,", ""),
    ] {
        assert_eq!(listed(&filtered(&overview, filter, &cells)), expected, "{filter}");
    }
}

#[test]
fn the_table_omits_empty_columns_unless_it_is_sorted_by_them() {
    let deployed = RackedNode { deployment: Some(Phase::Done), ..node("n2", None, 1, Condition::Ok) };
    let racks = vec![rack("", vec![node("n1", None, 1, Condition::Ok), deployed])];
    let overview = Overview { racks, ..Overview::default() };
    let cells = AttributeCells::from([("n2".to_owned(), Cells { bmc: "b2".to_owned(), ..Cells::default() })]);
    for (filter, sort, expected) in [
        ("", "", "node status deployment manager bmc"),
        ("n1", "", "node status manager"),
        ("n1", "site", "node status manager site"),
    ] {
        let selection = Selection { filter: filter.to_owned(), sort: sort.to_owned(), ..Selection::default() };
        let table = render_table(&overview, &selection, &cells, true).into_string();
        let headings: Vec<_> = table.split("id=\"sort-").skip(1).filter_map(|rest| rest.split('"').next()).collect();
        assert_eq!(headings.join(" "), expected);
        for row in table.split("<tr>").skip(1) {
            assert_eq!(row.matches("</td>").count() + row.matches("</th>").count(), headings.len() + 1, "{row}");
        }
    }
}

#[test]
fn a_deployment_behind_a_partition_is_shown_as_stale() {
    let behind = RackedNode { deployment: Some(Phase::Failed), ..node("lds1", None, 1, Condition::Unknown) };
    let overview = Overview { racks: vec![rack("L1", vec![behind])], ..Overview::default() };
    assert_shows(&filtered(&overview, "", &AttributeCells::new()), &["failed (stale)"], &["Deployment failed"]);
}

#[test]
fn the_table_filters_and_pages_ten_thousand_nodes() {
    let racked = |number: usize| {
        let condition = if number == 9_999 { Condition::Critical } else { Condition::Ok };
        let states = vec![("power".to_owned(), if number < 3 { "off" } else { "on" }.to_owned())];
        RackedNode { states, ..node(&format!("n{number}"), None, 1, condition) }
    };
    let racks =
        (0..250).map(|number| rack(&format!("R{number}"), (number * 40..number * 40 + 40).map(racked).collect()));
    let overview = Overview { racks: racks.collect(), ..Overview::default() };
    for (filter, status, page, first, total) in [
        ("", "", "", "n9999", "1–50 of 10,000 nodes"),
        ("", "", "2", "n49", "51–100 of 10,000 nodes"),
        ("", "good", "999", "n9950", "9,951–9,999 of 9,999 nodes"),
        ("", "", "x", "n9999", "1–50 of"),
        ("r1", "", "0", "n40", "1–40 of 40 nodes"),
        ("N99 r24", "", "", "n990", "1–10 of 10 nodes"),
        ("power=OFF", "", "", "n0", "1–3 of 3 nodes"),
        ("off", "critical", "", "", "No node matches"),
    ] {
        let selection =
            Selection { filter: filter.into(), status: status.into(), page: page.into(), ..Selection::default() };
        let table = render_table(&overview, &selection, &AttributeCells::new(), false).into_string();
        assert_eq!(listed(&table).split(' ').next().unwrap_or_default(), first, "{selection:?}");
        assert!(table.contains(total) && table.len() < 25_000, "{selection:?}: {table}");
    }
}

#[test]
fn the_table_sorts_naturally_by_the_columns_that_the_viewer_sees() {
    let racks = vec![
        rack("", vec![node("n1", None, 1, Condition::Ok)]),
        rack("R2", vec![node("n2", Some(9), 1, Condition::Ok), node("n10", Some(3), 1, Condition::Ok)]),
        rack("R10", vec![node("n3", Some(1), 1, Condition::Critical)]),
    ];
    let overview = Overview { racks, ..Overview::default() };
    let addresses = [("n2", "10.0.0.10"), ("n3", "10.0.0.9"), ("n10", "10.0.0.100")];
    let cells = AttributeCells::from(
        addresses.map(|(node, address)| (node.to_owned(), Cells { addresses: address.to_owned(), ..Cells::default() })),
    );
    for (sort, is_signed_in, expected) in [
        ("", true, "n3 n1 n2 n10"),
        ("-status", true, "n1 n2 n10 n3"),
        ("node", false, "n1 n2 n3 n10"),
        ("-node", false, "n10 n3 n2 n1"),
        ("location", false, "n10 n2 n3 n1"),
        ("-location", false, "n3 n2 n10 n1"),
        ("address", true, "n3 n2 n10 n1"),
        ("-address", true, "n10 n2 n3 n1"),
        ("address", false, "n3 n1 n2 n10"),
    ] {
        let selection = Selection { sort: sort.to_owned(), ..Selection::default() };
        let table = render_table(&overview, &selection, &cells, is_signed_in).into_string();
        assert_eq!(listed(&table), expected, "{sort}");
        assert_eq!(table.contains("10.0.0.9"), is_signed_in, "{table}");
    }
}

#[test]
fn the_node_table_escapes_html() {
    let awkward = "\"><img/src=x>";
    let states = vec![(awkward.to_owned(), awkward.to_owned())];
    let nodes = vec![RackedNode { states, ..node("n1", None, 1, Condition::Ok) }];
    let overview = Overview { racks: vec![rack(awkward, nodes)], ..Overview::default() };
    let selection = Selection { filter: "\"><img".to_owned(), status: awkward.to_owned(), ..Selection::default() };
    let cells = AttributeCells::from([("n1".to_owned(), Cells { bmc: awkward.to_owned(), ..Cells::default() })]);
    let table = Some(render_table(&overview, &Selection::default(), &cells, true));
    let page =
        html::page(&Content { page_view: PageView::Nodes, table, selection: selection.clone(), ..Content::default() });
    assert_eq!(page.matches("&lt;img").count(), 6, "{page}");
    assert_shows(&(page + &render_table(&overview, &selection, &cells, true).into_string()), &[], &["<img"]);
}
