//! Programs that keep a connection to the admin socket, and send one request after the other without waiting.

use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;

use serde_json::{Value, json};

use crate::site::{PATIENCE, Site, three, wait_until};

fn posted(request: &Value) -> String {
    let body = request.to_string();
    format!("POST /v1/requests HTTP/1.1\r\nhost: x\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

#[test]
fn a_stream_of_reads_holds_up_no_write() {
    let sites = three();
    sites[0].ok(&["node", "define", "n1,n2"]);
    let stream = UnixStream::connect(sites[0].socket()).expect("listening");
    let reads = posted(&json!({"request": "attributes", "target": {"nodes": "n1"}})).repeat(100);
    let codes = std::thread::scope(|scope| {
        scope.spawn(|| while (&stream).write_all(reads.as_bytes()).is_ok() {});
        let has_begun = (&stream).read_exact(&mut [0; 4_096]).is_ok();
        scope.spawn(|| std::io::copy(&mut &stream, &mut std::io::sink()));
        let write =
            |value: usize| sites[value % 2].run(&["attrib", "n2", &format!("custom.a={value}"), "--wait", "all"]);
        let codes = [0, 1, 2, 3].map(|value| write(value).code);
        let _ = stream.shutdown(Shutdown::Both);
        has_begun.then_some(codes)
    });
    assert_eq!(codes, Some([0; 4]));
}

#[test]
fn the_log_counts_the_writes_of_a_connection_that_stays_open() {
    let site = Site::on_loopback("mgt1");
    site.ok(&["node", "define", "n1"]);
    let mut stream = UnixStream::connect(site.socket()).expect("listening");
    for value in 0..50 {
        let assignments = [format!("custom.a={value}")];
        let write = json!({"request": "set-attributes", "target": {"nodes": "n1"}, "assignments": assignments});
        stream.write_all(posted(&write).as_bytes()).expect("room");
    }
    let told = || -> Vec<u64> {
        let log = site.log();
        let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let lines = lines.filter(|line| line["request"] == "set-attributes");
        lines.map(|line| line["times"].as_u64().unwrap_or(1)).collect()
    };
    wait_until("the log tells of all", PATIENCE, || {
        // Reads keep the connection open.
        let read = json!({"request": "attributes", "target": {"nodes": "n1"}});
        stream.write_all(posted(&read).as_bytes()).expect("open");
        stream.read_exact(&mut [0; 100]).expect("answers");
        told().iter().sum::<u64>() == 50
    });
    assert!(told().len() < 50, "not a line for each: {:?}", told());
}
