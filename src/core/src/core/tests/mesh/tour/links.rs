//! Checks the links from the tour and the design page into the code.
//!
//! Line numbers would be outdated by every edit, so a link such as ``[`Voter::confirm`](../src/voter.rs)`` names an item
//! instead. Its file must define that item.

use std::path::Path;

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs");

#[test]
fn each_link_into_the_code_names_an_item_of_its_file() {
    for page in ["tour.md", "design.md"] {
        let text = std::fs::read_to_string(Path::new(DOCS).join(page)).expect("a page");
        let links = item_links(&text);
        assert!(links.len() > 10, "the links of {page} were not found");

        for (item, file) in links {
            let source = std::fs::read_to_string(Path::new(DOCS).join(file)).unwrap_or_default();
            assert!(defines(&source, item), "{page} links to {item}, which {file} does not define");
        }
    }
}

#[test]
fn a_renamed_or_moved_item_is_noticed() {
    assert_eq!(item_links("[`a`](a.md), [text](b.rs), [`c.rs`](c.rs) and [`D::e`](d.rs)"), [("D::e", "d.rs")]);

    let source = "impl Voter {\n    fn confirm_all(&self) { self.grant() }\n}";
    assert!(defines(source, "Voter::confirm_all"));
    for item in ["Voter::confirm", "Voter::grant", "Holder::confirm_all", "Voter"] {
        assert!(!defines(source, item), "{item}");
    }
}

/// Returns the item and the file of each link that leads to Rust code and has a name as its text.
fn item_links(page: &str) -> Vec<(&str, &str)> {
    let links = page.split("[`").skip(1).filter_map(|rest| rest.split_once(')')?.0.split_once("`]("));
    links.filter(|(item, file)| !item.contains('.') && Path::new(file).extension() == Some("rs".as_ref())).collect()
}

fn defines(source: &str, item: &str) -> bool {
    let words: Vec<_> = source.split(|sign: char| !sign.is_alphanumeric() && sign != '_').collect();
    let (owner, name) = item.rsplit_once("::").unwrap_or((item, item));
    let is_defined = words.windows(2).any(|pair| matches!(pair[0], "fn" | "struct" | "enum") && pair[1] == name);
    is_defined && words.contains(&owner)
}
