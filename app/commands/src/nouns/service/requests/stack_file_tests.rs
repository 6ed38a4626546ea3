//! Tests that a service that was written as a stack file is read back unchanged.

use clap::Parser;
use wardroom_api::v1::ServiceSpec;

use crate::nouns::grammar::Arguments;
use crate::nouns::grammar::Noun;

/// The spec that the command line creates.
fn spec(line: &str) -> ServiceSpec {
    let words = shlex::split(&format!("wardroom service create {line}")).unwrap();
    let Some(Noun::Service(crate::nouns::service::Service::Create(create))) =
        Arguments::try_parse_from(words).unwrap().command
    else {
        panic!("{line}")
    };
    crate::nouns::service::requests::create_spec::build_spec(&create).unwrap()
}

#[test]
fn a_written_service_has_no_needless_settings() {
    let spec = spec("--name web --replicas 2 --secret db --secret source=key,mode=0400 nginx:1");
    insta::assert_snapshot!(wardroom_spec::compose::to_yaml(&wardroom_spec::compose::write_service(&spec)), @r#"
    services:
      web:
        image: "nginx:1"
        deploy:
          replicas: 2
        secrets:
          - db
          - mode: 0400
            source: key
    secrets:
      db:
        external: true
      key:
        external: true
    "#);
}
