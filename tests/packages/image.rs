//! Creates the container image as a release does, and follows the manual's page `image`. Also runs a sidecar and an
//! init container. tests/console/lessons.rs takes the lessons in the image.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use harness::engine::static_busybox;
use harness::engine::{busybox_image, image_or_skip};
use harness::process::{CommandOutput, Demo};
use harness::skip::installed_or_skip;
use harness::terminal::Terminal;
use harness::until::until;

use super::{ASSETS, copy_libraries, run};
use crate::binary;
use crate::docs::recipes;

const VALUE: &str = "image-canary-7a03";
/// The pages of the manual that use the image.
const PAGES: &str = concat!(
    include_str!("../../assets/manual/install.md"),
    include_str!("../../assets/manual/lessons.md"),
    include_str!("../../assets/manual/ci.md"),
);

fn docker(arguments: &[&str]) -> CommandOutput {
    Command::new("docker").args(arguments).stdin(Stdio::null()).output().unwrap().into()
}

/// The image with a shell. Its name is the prefix of the tests' containers and volumes. All are removed on drop.
pub(crate) struct Image {
    name: String,
    /// The working directory of the page's commands.
    directory: tempfile::TempDir,
}

impl Image {
    /// Tests that run at the same time share the image, because creating it takes several seconds of CPU time.
    pub(crate) fn load_or_skip(test: &str) -> Option<Arc<Self>> {
        static SHARED: Mutex<Weak<Image>> = Mutex::new(Weak::new());
        image_or_skip(test)?;
        if !installed_or_skip(test, "packages", &["strip", "readelf", "/etc/ssl/certs/ca-certificates.crt"]) {
            return None;
        }
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        let image = shared.upgrade().unwrap_or_else(|| Arc::new(Self::load()));
        *shared = Arc::downgrade(&image);
        Some(image)
    }

    fn load() -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let name = format!("wardroom-packages-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let image = Self { name, directory: tempfile::tempdir().unwrap() };
        let stripped = image.directory.path().join("wardroom");
        run(Command::new("strip").arg("-o").arg(&stripped).arg(binary()));
        let mut script = Command::new(format!("{ASSETS}/packages/image"));
        script.arg(stripped).arg(static_busybox().unwrap()).args(["image.tar", &image.name]);
        run(script.current_dir(image.directory.path()));
        run(&mut image.shell(&image.line("docker load")));
        image
    }

    /// The page's command that contains `part`, with the names of this test.
    fn line(&self, part: &str) -> String {
        let page = PAGES.replace("\\\n", "");
        let line = page.lines().find(|line| line.starts_with("docker ") && line.contains(part));
        let name = &self.name;
        let own_word = |word: &str| match word {
            "wardroom-image-amd64.tar.gz" => "image.tar".to_owned(),
            "wardroom-minimal" => format!("{name}-minimal"),
            // `docker exec` runs the binary, and all other commands use the image.
            "wardroom" if !part.starts_with("docker exec") => name.clone(),
            "manager" | "manager:/var/lib/wardroom" | "lessons:/home/learner" => format!("{name}-{word}"),
            word => word.to_owned(),
        };
        let args = line.unwrap_or_else(|| panic!("the page has no command with {part}")).split_whitespace();
        args.map(own_word).collect::<Vec<_>>().join(" ")
    }

    fn shell(&self, line: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).current_dir(self.directory.path());
        shell
    }

    /// Opens a lesson with the page's command.
    pub(crate) fn open_lesson(&self, number: usize, rows: u16, columns: u16) -> Terminal {
        let line = format!("exec {} {number}", self.line("-it").replace("--rm", "--rm --network none"));
        Terminal::open(Path::new("sh"), &["-c", &line], &[], rows, columns)
    }

    pub(crate) fn list_lessons(&self) -> String {
        run(&mut self.shell(&self.line("learn --list")))
    }

    /// Builds the variant without a shell, and returns its name.
    fn build_minimal(&self) -> String {
        let base = format!("{}-base", self.name);
        // The binary of the tests is not static, so the base cannot be empty.
        assert!(busybox_image(&base, |root| {
            fs::remove_dir_all(root.join("bin")).unwrap();
            copy_libraries(&binary(), root);
        }));
        fs::copy(format!("{ASSETS}/packages/Dockerfile"), self.directory.path().join("Dockerfile")).unwrap();
        let line = self.line("docker build");
        run(&mut self.shell(&format!("{line} --build-arg IMAGE={} --build-arg BASE={base}", self.name)));
        format!("{}-minimal", self.name)
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        let name = &self.name;
        let containers = docker(&["ps", "--all", "--quiet", "--filter", &format!("ancestor={name}")]).out;
        for container in containers.lines().chain([format!("{name}-manager").as_str()]) {
            docker(&["rm", "--force", container]);
        }
        docker(&["volume", "rm", "--force", &format!("{name}-manager"), &format!("{name}-lessons")]);
        let version = format!("{name}:{}", env!("CARGO_PKG_VERSION"));
        docker(&["image", "rm", "--force", &format!("{name}-minimal"), &format!("{name}-base"), &version, name]);
    }
}

/// Follows the steps in the sample stack, with these images.
fn deploy_sidecar(demo: &Demo, dir: &Path, image: &str, busybox: &str) {
    let sample = fs::read_to_string(format!("{ASSETS}/compose/sidecar.yml")).unwrap();
    let own = [("wardroom", image), ("busybox", busybox)].iter().fold(sample.clone(), |text, (named, own)| {
        text.replace(&format!("image: {named}"), &format!("stop_signal: SIGKILL\n    image: {own}"))
    });
    fs::write(dir.join("sidecar.yml"), own).unwrap();
    let path = format!("{}:{}", binary().parent().unwrap().display(), std::env::var("PATH").unwrap());
    for step in sample.lines().filter_map(|line| line.strip_prefix("#   ")) {
        let mut shell = Command::new("sh");
        shell.args(["-c", step]).current_dir(dir).env("PATH", &path).env("WARDROOM_HOST", demo.host());
        run(&mut shell);
    }
    until("the program has read its file", || {
        demo.run(&["service", "logs", "shop_app"]).out.contains("key=").then_some(())
    });
    let show = ["run", "--rm", "--volume", "shop_config:/config:ro", busybox, "cat", "/config/app.conf"];
    let before = docker(&show).ok();
    demo.run(&["secret", "rotate", "session_key", "--generate", "32", "--yes", "--detach"]).ok();
    until("the file has the new value", || (docker(&show).ok() != before).then_some(()));
    demo.run(&["stack", "rm", "shop"]).ok();
    until("the volume is free", || (docker(&["volume", "rm", "shop_config"]).code == 0).then_some(()));
}

fn run_job(image: &Image, demo: &Demo) {
    demo.feed(&["secret", "create", "prod.db", "-"], VALUE.as_bytes()).ok();
    let token = demo.run(&["operator", "add", "ci", "--role", "runner", "--secret", "prod.*"]).ok();
    let migrate = image.directory.path().join("migrate");
    harness::executable::write(&migrate, "#!/bin/sh\nexec cat $WARDROOM_SECRETS_DIR/prod.db\n");
    assert_eq!(run(image.shell(&image.line("./migrate")).env("WARDROOM_TOKEN", token.trim())), VALUE);
}

fn run_manager(image: &Image) {
    run(&mut image.shell(&image.line(" daemon").replace("--network host", "--network none")));
    let container = format!("{}-manager", image.name);
    let manager =
        |line: &str| docker(&[&["exec", &container, "wardroom"], &line.split(' ').collect::<Vec<_>>()[..]].concat());
    until("the daemon responds", || (manager("swarm info").code == 0).then_some(()));
    run(&mut image.shell(&format!("{} --advertise-addr 127.0.0.1", image.line("docker exec"))));
    manager("secret create session_key --generate 32").ok();
    docker(&["restart", &container]).ok();
    until("the manager has its state", || manager("secret ls").out.contains("session_key").then_some(()));
}

#[test]
fn a_job_a_sidecar_and_a_manager_run_in_a_container() {
    const NAME: &str = "a_job_a_sidecar_and_a_manager_run_in_a_container";
    let Some(image) = Image::load_or_skip(NAME) else { return };
    let Some(busybox) = image_or_skip(NAME) else { return };
    assert!(run(&mut image.shell(&image.line("--version"))).contains(env!("CARGO_PKG_VERSION")));
    let minimal = image.build_minimal();
    docker(&["run", "--rm", "--network", "none", &minimal, "learn", "1"]).refused(1, &["sh, sleep", "help lessons"]);
    let as_root = ["run", "--rm", "--network", "none", "--entrypoint", "wardroom", &image.name, "learn", "1"];
    docker(&as_root).refused(1, &["CAP_SYS_ADMIN", "ordinary user"]);

    let demo = Demo::empty(&binary());
    run_job(&image, &demo);
    deploy_sidecar(&demo, image.directory.path(), &minimal, busybox);
    recipes::an_init_container_goes_first(&demo, &image.name, busybox);
    run_manager(&image);
}
