//! Follows the recipes that need systemd or the package's paths. tests/docs follows the others.

use crate::machine::Machine;
use crate::manual::Manual;

/// Everything that a shell or systemd could interpret, but for `'` and newlines.
const SPECIAL: &str = r#" "double" $HOME ${HOME} \$ `id` \ \\ \n %h # ; = é€ "#;

pub(crate) fn a_unit_gets_variables(m1: &Machine) {
    let page = Manual::recipe("Variables for a systemd unit");
    m1.write("/usr/local/bin/api", "#!/bin/sh\nexec sleep 9999\n");
    m1.ok("chmod 755 /usr/local/bin/api");
    let key = format!("-----BEGIN KEY-----\r\n\t{SPECIAL}\\\n\n# line\n-----END KEY-----\n");
    m1.write("key.pem", &key);
    for example in ["api.env", "/etc/systemd", "systemctl enable api"] {
        page.follow(m1, example);
    }
    page.close();
    let variable = |name: &str| {
        let all = m1.ok("cat /proc/$(systemctl show -P MainPID api)/environ");
        all.split('\0').find_map(|variable| variable.strip_prefix(name)?.strip_prefix('=')).unwrap().to_owned()
    };
    assert_eq!(variable("API_KEY"), key);

    let token = format!("{SPECIAL}'single'\t\nOTHER=\\");
    m1.write("api.token", &token);
    m1.ok("wardroom secret rotate api_token api.token --yes");
    assert_eq!(variable("API_TOKEN"), token);

    m1.ok("wardroom secret revoke api_token --yes");
    assert_eq!(m1.ok("systemctl show -P MainPID api"), "0");
    m1.ok("wardroom service rm api; wardroom secret rm api_env api_token api_key; systemctl disable api");
}

pub(crate) fn one_compose_file_serves_development_and_production(m1: &Machine) {
    const COMPOSE: &str = "docker-compose -f /srv/blog/compose.yaml";
    let page = Manual::recipe("One Compose file for development and production");
    let in_container = || m1.ok(&format!("{COMPOSE} exec -T web cat /run/secrets/session_key"));
    m1.ok("docker tag shop blog");
    page.follow(m1, "/srv/blog");
    page.follow_in(m1, "/srv/blog", "mkdir secrets");
    assert_eq!(in_container(), "only a test");
    m1.ok(&format!("{COMPOSE} down"));

    page.follow(m1, "echo SECRETS");
    page.close();
    assert_eq!(in_container(), m1.ok("wardroom run --secret blog_key -- cat /run/secrets/blog_key"));
    m1.ok(&format!("wardroom service rm blog; wardroom secret rm blog_key; {COMPOSE} down"));
}
