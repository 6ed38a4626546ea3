//! Creates the images that the guide pulls from a registry, from this machine's Debian packages.

use std::path::Path;
use std::process::Command;

use harness::own_engine::OwnEngine;
use harness::process::CommandOutput;

const PYTHON_PACKAGES: &str = "/usr/lib/python3/dist-packages";

/// The official image has the same command and stop signal.
const NGINX: &str = r#"
    FROM nginx-files
    STOPSIGNAL SIGQUIT
    CMD ["nginx", "-g", "daemon off;"]
"#;

/// Creates the image `$1` from the files in `$2` and the libraries that they need.
const IMPORT: &str = r#"
    root=$(mktemp -d); trap 'rm -r "$root"' EXIT
    cd "$root"; umask 022
    mkdir -p etc/nginx run tmp var/lib/nginx var/log/nginx
    chmod 1777 tmp
    printf 'root:x:0:0::/:\nnobody:x:65534:65534::/:\n' > etc/passwd
    printf 'root:x:0:\nnogroup:x:65534:\n' > etc/group
    programs=$(find -H $2 -maxdepth 2 -type f \( -name '*.so' -o -perm -100 \) || true)
    libraries=$(ldd $programs 2>/dev/null | grep -o '[[:space:]]/[^ ]*' | sort -u)
    tar --create --dereference --ignore-failed-read --exclude='python3.*/test' --exclude='config-3*' \
        $2 $libraries | tar --extract
    tar --create * | docker import - "$1"
"#;

/// Whether this machine has the programs of both images.
pub(super) fn are_possible() -> bool {
    let psycopg2 = format!("{PYTHON_PACKAGES}/psycopg2");
    ["/usr/sbin/nginx", "/usr/bin/gunicorn", "/usr/bin/curl", "/usr/bin/openssl", &psycopg2]
        .iter()
        .all(|path| Path::new(path).exists())
}

/// Creates `nginx`, and a `debian:stable-slim` that already has the packages that the guide's Dockerfile installs.
pub(super) fn import(engine: &OwnEngine) {
    let run = |script: &str, arguments: &[&str]| {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script, "sh"]).args(arguments);
        shell.env("DOCKER_HOST", format!("unix://{}", engine.socket().display())).env("DOCKER_BUILDKIT", "0");
        CommandOutput::from(shell.output().unwrap()).ok();
    };
    run(IMPORT, &["nginx-files", "/usr/sbin/nginx /usr/bin/test"]);
    run(r#"echo "$1" | docker build --tag nginx -"#, &[NGINX]);
    // gunicorn needs one of the last two, depending on its version.
    let packages = ["psycopg2", "gunicorn*", "pkg_resources", "packaging"];
    let packages = packages.map(|name| format!("{PYTHON_PACKAGES}/{name}")).join(" ");
    let programs = "/bin/sh /usr/bin/curl /usr/bin/gunicorn /usr/bin/python3 /usr/lib/python3.*";
    run(IMPORT, &["debian:stable-slim", &format!("{programs} {packages}")]);
}
