//! `wardroom build`: builds an image with secrets, and checks that no layer contains one.

use std::io;
use std::path::PathBuf;

use tempfile::TempDir;
use wardroom_api::scan::pieces;
use wardroom_api::v1;
use wardroom_commands::arguments::{Build, Run};
use wardroom_report::{Report, sanitize};
use zeroize::Zeroizing;

use super::grants::EnvVariable;
use super::provider::{SecretProvider, SecretFiles};
use super::note;

/// The largest secret that `BuildKit` accepts. A larger one would fail in the middle of the build.
const SECRET_BYTES_MAX: u64 = 500 * 1024;
const EXAMPLE: &str = "wardroom build --secret npm_token -- docker build .";

pub struct ImageBuild {
    /// In a temporary folder, so that this user can remove the file even if root has written it.
    image_id: PathBuf,
    _folder: TempDir,
}

pub async fn run(build: &Build, provider: SecretProvider<'_>) -> Result<u8, Report> {
    let mut secrets = build.secrets.clone();
    let ssh = build.ssh.as_ref().map(|name| format!("ssh-{name}"));
    secrets.extend(build.ssh.iter().map(|name| format!("source={name},target=ssh-{name}")));
    let run = Run {
        secrets,
        command: build.command.clone(),
        builds: Some(ssh),
        allow_unsearched: build.allow_unsearched,
        ..Run::default()
    };
    Box::pin(super::run(&run, provider)).await
}

/// Adds the secrets to the build command, with the options of `BuildKit`.
pub fn begin(
    command: &[String],
    grants: &[v1::Grant],
    ssh: Option<&str>,
    files: &SecretFiles,
) -> Result<(Vec<String>, ImageBuild), Report> {
    let place = command.iter().position(|word| word == "build");
    let place = place.ok_or_else(|| Report::usage("the command does not build an image").hint(EXAMPLE))?;
    let failed =
        |error: io::Error| Report::failure(format!("cannot create a temporary directory for the image id: {error}"));
    let folder = tempfile::tempdir().map_err(failed)?;
    let given = id_file(command).map(PathBuf::from);
    let image_id = given.clone().unwrap_or_else(|| folder.path().join("id"));
    let mut words = command[..=place].to_vec();
    for grant in grants.iter().filter(|grant| Some(grant.target.as_str()) != ssh) {
        let target = &grant.target;
        let size = std::fs::metadata(files.path(target)).map_or(0, |file| file.len());
        if size > SECRET_BYTES_MAX {
            return Err(Report::failure(format!(
                "{target} is {size} bytes; a build accepts at most {SECRET_BYTES_MAX}"
            )));
        }
        let path = files.path_for_program(target, false);
        words.extend(["--secret".to_owned(), format!("id={target},src={}", path.display())]);
    }
    if given.is_none() {
        words.extend(["--iidfile".to_owned(), image_id.display().to_string()]);
    }
    if ssh.is_some() {
        words.extend(["--ssh".to_owned(), "default".to_owned()]);
    }
    words.extend_from_slice(&command[place + 1..]);
    if let Some(key) = ssh {
        // The agent runs the build and ends with it. It sets the variable with its socket for the client.
        let key = files.path_for_program(key, false).display().to_string();
        let agent = ["ssh-agent", "sh", "-c", "ssh-add -q \"$0\" && exec \"$@\"", &key];
        words.splice(0..0, agent.map(str::to_owned));
    }
    let building = ImageBuild { image_id, _folder: folder };
    Ok((words, building))
}

/// The file in which the command itself stores the image's id.
fn id_file(command: &[String]) -> Option<&str> {
    let at = command.iter().position(|word| word.starts_with("--iidfile"))?;
    let next = command.get(at + 1).map(String::as_str);
    command[at].strip_prefix("--iidfile=").or(next)
}

/// The command prefix that reaches the same engine: `sudo docker --context X` of `sudo docker --context X buildx build
/// .`
fn engine(command: &[String]) -> &[String] {
    let place = command.iter().position(|word| word == "build").unwrap_or_default();
    let groups = ["buildx", "builder", "image"];
    match &command[..place] {
        [engine @ .., group] if groups.contains(&group.as_str()) => engine,
        engine => engine,
    }
}

/// Whether the result is not stored as an image in this engine.
fn is_image_exported(command: &[String]) -> bool {
    let mut words = command.iter();
    words.any(|word| word == "--push" || word.starts_with("--output") || word.starts_with("-o"))
}

/// Older versions of Docker's client use `BuildKit` only if this variable is set.
pub fn variable() -> Option<EnvVariable> {
    const NAME: &str = "DOCKER_BUILDKIT";
    std::env::var_os(NAME).is_none().then(|| EnvVariable { name: NAME.to_owned(), value: "1".into() })
}

impl ImageBuild {
    /// Searches all layers of the image and its history for the values.
    pub fn check(
        &self,
        command: &[String],
        grants: &[v1::Grant],
        files: &SecretFiles,
        allow_unsearched: bool,
    ) -> Result<(), Report> {
        let id = std::fs::read_to_string(&self.image_id).unwrap_or_default();
        let id = id.trim();
        let mut names = Vec::new();
        let mut sought = Vec::new();
        for grant in grants {
            let value = std::fs::read(files.path(&grant.target)).map(Zeroizing::new);
            let pieces = pieces(&value.unwrap_or_default());
            if pieces.is_empty() {
                note(&format!(
                    "{} cannot be searched for in the image: the value is too short, too simple or not readable",
                    grant.target
                ));
            }
            names.extend(pieces.iter().map(|_| grant.target.as_str()));
            sought.extend(pieces);
        }
        if sought.is_empty() {
            return Ok(());
        }
        let unsearched = |reason: String, is_allowed: bool, next: &str| {
            if is_allowed {
                note(&reason);
                return Ok(());
            }
            Err(Report::failure(reason)
                .hint(format!("the image was built; {next}, or accept this with --allow-unsearched")))
        };
        let texts: Vec<&[u8]> = sought.iter().map(|piece| piece.text.as_slice()).collect();
        let searched = match id {
            "" => Err(io::Error::other("its id is unknown")),
            id => wardroom_scan::find_in_image(engine(command), id, &texts),
        };
        let searched = match searched {
            Ok(searched) => searched,
            Err(error) => {
                let reason = format!("the image was not searched: {}", sanitize(&error.to_string()));
                let next = "add --load to `docker buildx build` to keep it on this machine";
                return unsearched(reason, allow_unsearched || is_image_exported(command), next);
            }
        };
        if let Some(leaked) = searched.leaked {
            let id = sanitize(id);
            let name = names[leaked];
            return Err(Report::failure(format!("the image {id} contains the value of {name}: do not push it")).hint(
                "read the secret with RUN --mount=type=secret, do not copy it, and do not pass it as ARG or ENV; then \
                 rotate the secret",
            ));
        }
        if let Some(first) = searched.missed.first() {
            let reason = format!("parts of the image were not searched, starting with {}", sanitize(first));
            return unsearched(
                reason,
                allow_unsearched,
                "no secret value was found in the other parts; list the unsearched parts with `wardroom scan` and \
                 check them",
            );
        }
        names.dedup();
        let names = names.join(", ");
        let size = searched.bytes / 1_000_000;
        note(&format!("no layer contains a value of {names}; searched {size} MB"));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_that_was_not_searched_completely_fails_unless_that_is_allowed() {
        let folder = tempfile::tempdir().expect("a folder");
        let write = |name: &str, bytes: &[u8]| std::fs::write(folder.path().join(name), bytes).expect("a file");
        write("db", b"Zq8vT2mBx4Kd");
        let files = SecretFiles { dir: folder.path().to_owned(), is_mounted: false, reads: None };
        let grants = [v1::Grant { target: "db".into(), ..v1::Grant::default() }];
        // An engine that prints the file `image` for `save ID`.
        let command = ["sh", "-c", "cat \"$0\"/image", &folder.path().to_string_lossy(), "build"].map(str::to_owned);
        let (_, building) = begin(&command, &grants, None, &files).expect("a build");
        let passes = |allow_unsearched| building.check(&command, &grants, &files, allow_unsearched).is_ok();
        assert_eq!([passes(false), passes(true)], [false, true], "without an id");
        std::fs::write(&building.image_id, "id").expect("a file");
        for (image, expected) in [
            (&b"clean"[..], [true, true]),
            (b"\x28\xb5\x2f\xfd zstd", [false, true]),
            (b"Zq8vT2mBx4Kd", [false, false]),
        ] {
            write("image", image);
            assert_eq!([passes(false), passes(true)], expected, "{image:?}");
        }
    }

    #[test]
    fn the_image_is_read_from_the_engine_that_built_it() {
        let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
        for (line, expected) in [
            ("docker build .", "docker"),
            ("sudo docker --context X build -t build .", "sudo docker --context X"),
            ("docker buildx build --load .", "docker"),
            ("docker image build .", "docker"),
        ] {
            assert_eq!(engine(&words(line)), words(expected), "{line}");
        }
        assert_eq!(id_file(&words("docker build --iidfile id .")), Some("id"));
        assert_eq!(id_file(&words("docker build --iidfile=id .")), Some("id"));
        assert_eq!(id_file(&words("docker build .")), None);
    }
}
