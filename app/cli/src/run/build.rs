//! `wardroom build`: builds an image with secrets, and checks that no layer contains one.

use std::io;
use std::path::PathBuf;

use tempfile::TempDir;
use wardroom_api::scan::{Piece, extract_pieces};
use wardroom_api::v1;
use wardroom_commands::arguments::{Build, BuildOptions, Run};
use wardroom_report::{Report, sanitize};
use zeroize::Zeroizing;

use super::grants::EnvVariable;
use super::note;
use super::provider::SecretProvider;
use super::secret_files::{Recipient, SecretFiles};

/// The largest secret that `BuildKit` accepts. A larger one would fail in the middle of the build.
const SECRET_BYTES_MAX: u64 = 500 * 1024;
const USAGE_EXAMPLE: &str = "wardroom build --secret npm_token -- docker build .";

/// A build whose image is to be searched for secret values once the build command has succeeded.
pub struct ImageBuild {
    /// The file to which the build command writes the id of the image.
    image_id_file: PathBuf,
    /// The temporary directory that holds `image_id_file`, unless the user has passed `--iidfile`. Under `sudo`,
    /// root writes that file, but we can still remove it because we own the directory.
    _temp_dir: TempDir,
}

/// Runs the build command through `wardroom run`, and returns its exit code.
pub async fn run(build: &Build, provider: SecretProvider<'_>) -> Result<u8, Report> {
    let mut secrets = build.secrets.clone();
    let mut ssh_target = None;
    if let Some(name) = &build.ssh {
        secrets.push(format!("source={name},target=ssh-{name}"));
        ssh_target = Some(format!("ssh-{name}"));
    }

    let run = Run {
        secrets,
        command: build.command.clone(),
        build: Some(BuildOptions { ssh_target }),
        allow_unsearched: build.allow_unsearched,
        ..Run::default()
    };
    Box::pin(super::run(&run, provider)).await
}

/// Adds options to the user's build command, so that `BuildKit` gets the secret files and reports the image's id.
///
/// Returns the new command, and an `ImageBuild` with which to check the image afterwards. `ssh_target` names a secret
/// file that holds an SSH key. The build gets that key through an SSH agent, and not as a file.
pub fn prepare(
    command: &[String],
    grants: &[v1::Grant],
    ssh_target: Option<&str>,
    files: &SecretFiles,
) -> Result<(Vec<String>, ImageBuild), Report> {
    let Some(build_index) = command.iter().position(|arg| arg == "build") else {
        return Err(Report::usage("the command does not build an image").hint(USAGE_EXAMPLE));
    };
    let temp_dir = tempfile::tempdir()
        .map_err(|error| Report::failure(format!("cannot create a temporary directory for the image id: {error}")))?;

    // Our options go directly after the word `build`, before the user's own.
    let mut args = command[..=build_index].to_vec();
    for grant in grants {
        if Some(grant.target.as_str()) != ssh_target {
            args.extend(secret_option(&grant.target, files)?);
        }
    }
    let image_id_file = if let Some(path) = iidfile_option(command) {
        PathBuf::from(path)
    } else {
        let path = temp_dir.path().join("id");
        args.extend(["--iidfile".to_owned(), path.display().to_string()]);
        path
    };
    if ssh_target.is_some() {
        args.extend(["--ssh".to_owned(), "default".to_owned()]);
    }
    args.extend_from_slice(&command[build_index + 1..]);

    if let Some(target) = ssh_target {
        // Wrap the build in `ssh-agent`, which sets `SSH_AUTH_SOCK` for its child and exits along with it. The child is
        // a shell that adds the key (`$0`) to the agent and then runs the build (`$@`).
        let key_path = files.path_for_program(target, Recipient::Process).display().to_string();
        let agent_command = ["ssh-agent", "sh", "-c", "ssh-add -q \"$0\" && exec \"$@\"", &key_path];
        args.splice(0..0, agent_command.map(str::to_owned));
    }
    Ok((args, ImageBuild { image_id_file, _temp_dir: temp_dir }))
}

/// Returns the `--secret` option that passes one secret file to the build. Fails if the file is too large.
fn secret_option(target: &str, files: &SecretFiles) -> Result<[String; 2], Report> {
    if let Ok(metadata) = std::fs::metadata(files.path(target))
        && metadata.len() > SECRET_BYTES_MAX
    {
        let size = metadata.len();
        return Err(Report::failure(format!("{target} is {size} bytes; a build accepts at most {SECRET_BYTES_MAX}")));
    }
    let path = files.path_for_program(target, Recipient::Process);
    Ok(["--secret".to_owned(), format!("id={target},src={}", path.display())])
}

/// Returns the value of the command's `--iidfile` option, which is the file for the id of the built image.
fn iidfile_option(command: &[String]) -> Option<&str> {
    let index = command.iter().position(|arg| arg.starts_with("--iidfile"))?;
    match command[index].strip_prefix("--iidfile=") {
        Some(path) => Some(path),
        None => command.get(index + 1).map(String::as_str),
    }
}

/// Returns the start of the build command that selects the engine, so that other commands can use the same engine.
/// For `sudo docker --context X buildx build .`, that is `sudo docker --context X`.
fn engine_command(command: &[String]) -> &[String] {
    let build_index = command.iter().position(|arg| arg == "build").unwrap_or_default();
    let command_groups = ["buildx", "builder", "image"];
    match &command[..build_index] {
        [engine @ .., group] if command_groups.contains(&group.as_str()) => engine,
        engine => engine,
    }
}

/// Whether the build command sends its result to a registry or a file, so that the engine may not have the image.
fn is_image_exported(command: &[String]) -> bool {
    command.iter().any(|arg| arg == "--push" || arg.starts_with("--output") || arg.starts_with("-o"))
}

/// Returns `DOCKER_BUILDKIT=1`, unless the user has set that variable. Older Docker clients need it to use `BuildKit`.
pub fn buildkit_variable() -> Option<EnvVariable> {
    const NAME: &str = "DOCKER_BUILDKIT";
    std::env::var_os(NAME).is_none().then(|| EnvVariable { name: NAME.to_owned(), value: "1".into() })
}

impl ImageBuild {
    /// Searches the layers and the history of the built image for the secret values. Fails if it finds one.
    ///
    /// An incomplete search is an error too, but only a note in two cases: `allow_unsearched` is set, or the image
    /// cannot be read because the command has sent it to a registry or a file.
    pub fn check_for_leaks(
        &self,
        command: &[String],
        grants: &[v1::Grant],
        files: &SecretFiles,
        allow_unsearched: bool,
    ) -> Result<(), Report> {
        let image_id = std::fs::read_to_string(&self.image_id_file).unwrap_or_default();
        let image_id = image_id.trim();
        let patterns = search_patterns(grants, files);
        if patterns.is_empty() {
            return Ok(());
        }

        let texts: Vec<&[u8]> = patterns.iter().map(|pattern| pattern.piece.text.as_slice()).collect();
        let result = if image_id.is_empty() {
            Err(io::Error::other("its id is unknown"))
        } else {
            wardroom_scan::find_in_image(engine_command(command), image_id, &texts)
        };
        let search = match result {
            Ok(search) => search,
            Err(error) => {
                let reason = format!("the image was not searched: {}", sanitize(&error.to_string()));
                let advice = "add --load to `docker buildx build` to keep it on this machine";
                return report_incomplete_search(reason, advice, allow_unsearched || is_image_exported(command));
            }
        };

        if let Some(pattern_index) = search.leaked_index {
            let id = sanitize(image_id);
            let name = patterns[pattern_index].target;
            return Err(Report::failure(format!("the image {id} contains the value of {name}: do not push it")).hint(
                "read the secret with RUN --mount=type=secret, do not copy it, and do not pass it as ARG or ENV; then \
                 rotate the secret",
            ));
        }
        if let Some(first) = search.failures.first() {
            let reason = format!("parts of the image were not searched, starting with {}", sanitize(first));
            let advice = "no secret value was found in the other parts; list the unsearched parts with `wardroom scan` \
                          and check them";
            return report_incomplete_search(reason, advice, allow_unsearched);
        }

        let mut targets: Vec<&str> = patterns.iter().map(|pattern| pattern.target).collect();
        targets.dedup();
        let megabytes = search.bytes_searched / 1_000_000;
        note(&format!("no layer contains a value of {}; searched {megabytes} MB", targets.join(", ")));
        Ok(())
    }
}

/// A byte string to look for in the image, taken from a secret's value. `target` is the name of that secret's file.
struct SearchPattern<'a> {
    target: &'a str,
    piece: Piece,
}

/// Reads the secret files, and returns the byte strings to look for in the image. Prints a note for each secret that
/// cannot be searched for, for example because its value is too short.
fn search_patterns<'a>(grants: &'a [v1::Grant], files: &SecretFiles) -> Vec<SearchPattern<'a>> {
    let mut patterns = Vec::new();
    for grant in grants {
        let target = grant.target.as_str();
        let value = std::fs::read(files.path(target)).map(Zeroizing::new);
        let pieces = extract_pieces(&value.unwrap_or_default());
        if pieces.is_empty() {
            note(&format!(
                "{target} cannot be searched for in the image: the value is too short, too simple or not readable"
            ));
        }
        patterns.extend(pieces.into_iter().map(|piece| SearchPattern { target, piece }));
    }
    patterns
}

/// Prints `reason` as a note if an incomplete search is allowed, and otherwise returns it as an error.
fn report_incomplete_search(reason: String, advice: &str, is_allowed: bool) -> Result<(), Report> {
    if is_allowed {
        note(&reason);
        return Ok(());
    }
    Err(Report::failure(reason).hint(format!("the image was built; {advice}, or accept this with --allow-unsearched")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_that_was_not_searched_completely_fails_unless_that_is_allowed() {
        let dir = tempfile::tempdir().expect("a folder");
        let write = |name: &str, bytes: &[u8]| std::fs::write(dir.path().join(name), bytes).expect("a file");
        write("db", b"Zq8vT2mBx4Kd");
        let files = SecretFiles { dir: dir.path().to_owned(), is_mounted: false, reads: None };
        let grants = [v1::Grant { target: "db".into(), ..v1::Grant::default() }];
        // An engine that prints the file `image` for `save ID`.
        let command = ["sh", "-c", "cat \"$0\"/image", &dir.path().to_string_lossy(), "build"].map(str::to_owned);
        let (_, build) = prepare(&command, &grants, None, &files).expect("a build");
        let passes = |allow_unsearched| build.check_for_leaks(&command, &grants, &files, allow_unsearched).is_ok();
        assert_eq!([passes(false), passes(true)], [false, true], "without an id");
        std::fs::write(&build.image_id_file, "id").expect("a file");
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
            assert_eq!(engine_command(&words(line)), words(expected), "{line}");
        }
        assert_eq!(iidfile_option(&words("docker build --iidfile id .")), Some("id"));
        assert_eq!(iidfile_option(&words("docker build --iidfile=id .")), Some("id"));
        assert_eq!(iidfile_option(&words("docker build .")), None);
    }
}
