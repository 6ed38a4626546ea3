//! Tests labels, references to versions, and the list of secrets.

use wardroom_view::testing;

use super::*;

#[test]
fn the_name_of_a_version_does_not_select_the_whole_secret() {
    let version = |number, name: &str| v1::Version { number, name: name.into(), ..v1::Version::default() };
    let secret =
        v1::Secret { versions: vec![version(1, "db"), version(2, "db_v2")], ..testing::secret("n8kdc5", "db") };
    for fine in ["db", "DB", "n8kdc5", "n8k"] {
        assert!(refuse_version_name(fine, &secret).is_ok(), "{fine}");
    }
    assert!(refuse_version_name("db_v2", &secret).unwrap_err().hint.unwrap().contains("db@2"));
}

#[test]
fn the_list_shows_the_current_version_and_its_state() {
    let secret = v1::Secret {
        current: 2,
        versions: vec![
            v1::Version { number: 1, state: v1::VersionState::Superseded as i32, ..v1::Version::default() },
            v1::Version { number: 2, state: v1::VersionState::Current as i32, ..v1::Version::default() },
        ],
        created_at_ms: 1_000,
        updated_at_ms: 301_000,
        max_age_ms: 90 * 86_400_000,
        template_driver: "golang".into(),
        ..testing::secret("n8kdc5qz2w0x4v6b7m1l3j9fp", "db_password")
    };
    assert_eq!(
        list_table(std::slice::from_ref(&secret), Capabilities::WARDROOM, 361_000).render(),
        "ID                          NAME          VERSION   STATE     DRIVER   CREATED         UPDATED              \
         ROTATES       EXPIRES\n\
         n8kdc5qz2w0x4v6b7m1l3j9fp   db_password   v2        current   golang   6 minutes ago   About a minute ago   \
         90d, manual\n"
    );
    assert_eq!(list_json(&secret)["version"], 2);
}

#[test]
fn without_a_current_version_the_list_shows_the_state_of_the_newest() {
    let version = v1::Version { number: 1, state: v1::VersionState::Revoked as i32, ..v1::Version::default() };
    let secret = v1::Secret { versions: vec![version], ..v1::Secret::default() };
    assert_eq!(state(&secret), "revoked");
    assert!(list_table(&[secret], Capabilities::WARDROOM, 0).render().contains('-'));
}
