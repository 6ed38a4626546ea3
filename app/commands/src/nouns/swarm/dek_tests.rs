//! Tests the table with three managers: one is rotating its DEK, one has finished, and one is down.

use wardroom_view::testing;

use super::*;

fn used(epoch: u32, segments: u32, snapshots: u32) -> v1::DekUse {
    v1::DekUse {
        epoch,
        segments,
        log_bytes: u64::from(segments) * 1024,
        records: u64::from(segments) * 7,
        snapshots,
        snapshot_bytes: u64::from(snapshots) * 512,
    }
}

fn status() -> v1::StatusResponse {
    let done = v1::KeyStatus {
        kek_epoch: 2,
        autolock: true,
        dek_epoch: 4,
        dek_check: "0a0b0c0d".into(),
        dek_created_at_ms: 1_000,
        dek_records: 12,
        dek_order: 3,
        uses: vec![used(4, 1, 1)],
        ..v1::KeyStatus::default()
    };
    let rotating = v1::KeyStatus {
        autolock: false,
        dek_epoch: 3,
        dek_order: 2,
        pending_dek_epoch: 4,
        step: "snapshot".into(),
        uses: vec![used(2, 1, 0), used(3, 2, 1)],
        ..done.clone()
    };
    let manager =
        |id: &str, keys| v1::ManagerStatus { node_id: id.into(), keys: Some(keys), ..v1::ManagerStatus::default() };
    v1::StatusResponse {
        managers: vec![manager("m1", done), manager("m2", rotating)],
        lost: vec![v1::ManagerLost { node_id: "m3".into(), reason: "connection refused".into() }],
        ..v1::StatusResponse::default()
    }
}

fn cluster() -> v1::Cluster {
    let known = |id: &str, epoch| v1::ManagerKeys {
        node_id: id.into(),
        unlock_key_epoch: epoch,
        locks: true,
        dek_epoch: 3,
        dek_check: "01020304".into(),
        dek_created_at_ms: 1_000,
        order: 2,
        at_ms: 2_000,
    };
    let mut order = v1::DekOrder {
        number: 3,
        secret_name: "db".into(),
        versions: vec![1],
        done: vec![v1::DekOrderDone { node_id: "m1".into(), at_ms: 5_000 }],
        owing: vec!["m2".into(), "m3".into()],
        ..v1::DekOrder::default()
    };
    order.set_reason(v1::DekReason::Shred);
    v1::Cluster {
        autolock: true,
        keys: Some(v1::ClusterKeys {
            unlock_key_epoch: 2,
            managers: vec![known("m1", 2), known("m3", 1)],
            orders: vec![order],
            ..v1::ClusterKeys::default()
        }),
        ..v1::Cluster::default()
    }
}

fn nodes() -> ClusterView {
    let node = |id: &str, role: Role| v1::Node { role: role.into(), ..testing::node(id, format!("host-{id}")) };
    let nodes = [("m1", Role::Manager), ("m2", Role::Manager), ("m3", Role::Manager), ("w1", Role::Worker)];
    testing::view().with_all(nodes.map(|(id, role)| node(id, role))).build()
}

#[test]
fn every_dek_that_still_encrypts_data_has_a_line() {
    let status = status();
    let cluster = cluster();
    let nodes = nodes();
    let deks = Deks { status: &status, cluster: &cluster, view: &nodes };
    let table = deks.table(181_000).render();
    let cells = |line: &str| {
        let cells = line.split("   ").map(str::trim).filter(|cell| !cell.is_empty());
        cells.collect::<Vec<_>>().join("|")
    };
    assert_eq!(
        table.lines().map(cells).collect::<Vec<_>>(),
        [
            "MANAGER|DEK|CHECK|AGE|RECORDS|LOG|SNAPSHOTS|ORDER|UNLOCK KEY|STATE",
            "host-m1|4|0a0b0c0d|3 minutes|12|1 segment, 1.0 KiB|1, 512 bytes|3|epoch 2|ok",
            "host-m2|3|0a0b0c0d|3 minutes|12|2 segments, 2.0 KiB|1, 512 bytes|2 of 3|none|rotating: snapshot",
            "4|0|0 segments, 0 bytes|-|new",
            "2|7|1 segment, 1.0 KiB|-|old",
            "host-m3|3|01020304|3 minutes|2 of 3|epoch 1 (old)|unreachable: connection refused",
        ]
    );
    let column = |text: &str| table.lines().find_map(|line| line.find(text));
    for (heading, cell) in [("LOG", "0 segments"), ("ORDER", "2 of 3"), ("STATE", "new"), ("STATE", "unreachable")] {
        assert_eq!(column(cell), column(heading), "{cell}");
    }
    assert_eq!(
        deks.unfinished_rotation_notes(),
        ["DEK rotation 3 (db v1 shredded) is not finished on host-m2, host-m3"]
    );
}

#[test]
fn the_json_contains_the_same_facts_and_no_key() {
    let status = status();
    let cluster = cluster();
    let nodes = nodes();
    let document = Deks { status: &status, cluster: &cluster, view: &nodes }.json();
    assert_eq!(document["managers"][1]["uses"][1]["log_bytes"], 2048);
    assert_eq!((&document["managers"][0]["owes"], &document["managers"][1]["owes"]), (&json!([]), &json!([3])));
    assert_eq!(document["managers"][2]["as_of"], "1970-01-01T00:00:02.000Z");
    assert_eq!(document["orders"][0]["owing"], json!(["host-m2", "host-m3"]));
    assert_eq!(document["orders"][0]["done"][0]["hostname"], "host-m1");
    assert_eq!(document["unlock_key"]["epoch"], 2);
}

#[test]
fn a_cluster_without_dek_rotations_has_none_unfinished() {
    let status = v1::StatusResponse::default();
    let nodes = nodes();
    let cluster = v1::Cluster::default();
    let deks = Deks { status: &status, cluster: &cluster, view: &nodes };
    assert_eq!((deks.order_text(0), deks.order_text(2)), ("-".to_owned(), "2".to_owned()));
    assert!(deks.unfinished_rotation_notes().is_empty());
    assert!(deks.table(0).render().contains("host-m1"));
}
