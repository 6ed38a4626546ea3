//! Lists the options of `docker run` and similar commands that `wardroom run` does not have, and what to do instead.
//!
//! These options are registered with clap as hidden options. Otherwise clap would answer with a "did you mean" for some
//! unrelated option that has a similar name.

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use wardroom_report::Report;

use Alternative::{Advice, Docker, Service, ServiceAs};

/// What to tell a user who has passed an option that `wardroom run` does not have.
#[derive(Clone, Copy, Debug)]
enum Alternative {
    Advice(&'static str),
    /// `run` lacks the option, but `service create` has one of the same name.
    Service,
    /// `run` lacks the option, but `service create` has an equivalent one with this name.
    ServiceAs(&'static str),
    /// wardroom has no equivalent option, so the user has to call `docker run` directly.
    Docker,
}

const WITH_DOCKER: &str = "start Docker's client with the secret in a variable: `wardroom run --env VAR=NAME -- docker \
     run -e VAR OPTIONS IMAGE`; for files, mount the path of a files service (see `wardroom help machines`)";

/// The unsupported options with their alternatives. Options that share a row are separated by spaces.
#[rustfmt::skip] // one row per line is easier to read
const UNSUPPORTED_OPTIONS: &[(&str, Alternative)] = &[
    ("--command", Advice("put the command last: `wardroom run --secret NAME -- sh -c COMMAND`")),
    ("--env-file", Advice("store the file's secrets with `wardroom env import NAME FILE`, then use --env-prefix NAME. \
        (with the dot); set a container's other variables with -e VAR=VALUE")),
    ("--mount", Advice("use -v SOURCE:TARGET, or -v SOURCE:TARGET:ro, for a directory or a volume; `wardroom service \
        create` has --mount")),
    ("--tmpfs", ServiceAs("--mount type=tmpfs,target=PATH")),
    ("--volumes-from", Advice("mount each volume with -v VOLUME:TARGET")),
    ("--volume-driver", Advice("create the volume with `docker volume create --driver DRIVER VOLUME`, then use \
        -v VOLUME:TARGET")),
    ("-d --detach --restart", Advice("the secrets exist only while this command runs; to keep a container running in \
        the background, use `wardroom service create --name NAME --secret NAME IMAGE`")),
    ("-P --publish-all --expose", Advice("publish each port with -p; -p 80 lets the engine choose the host's port")),
    ("--pull --platform --disable-content-trust", Advice("get the image with `docker pull` first; only a missing image \
        is pulled")),
    ("-a --attach", Advice("omit the option, and redirect the streams that you do not need to /dev/null")),
    ("-q --quiet", Advice("omit the option; the progress of a pull is never printed")),
    ("--sig-proxy --detach-keys", Advice("omit the option; signals are always forwarded, and no key detaches")),
    ("--cidfile", Advice("name the container with --name, and use that name instead of its id")),
    ("--link", Advice("put both containers on one network with --network, and use the other container's name")),
    ("--network-alias --net-alias", Advice("use --name, under which containers on the same --network find this one")),
    ("--cap-add --cap-drop --cpu-shares --dns --dns-option --dns-search --hostname --oom-score-adj --sysctl --ulimit \
        --log-driver --log-opt --stop-signal --no-healthcheck --health-cmd --health-interval --health-retries \
        --health-start-interval --health-start-period --health-timeout", Service),
    ("-c", ServiceAs("--cpu-shares")),
    ("--dns-opt", ServiceAs("--dns-option")),
    ("--add-host", ServiceAs("--host-add")),
    ("--cpus --cpu-period --cpu-quota", ServiceAs("--limit-cpu")),
    ("-m --memory", ServiceAs("--limit-memory")),
    ("--memory-reservation", ServiceAs("--reserve-memory")),
    ("--pids-limit", ServiceAs("--limit-pids")),
    ("--group-add", ServiceAs("--group")),
    ("-l --label --label-file", ServiceAs("--container-label")),
    ("--stop-timeout", ServiceAs("--stop-grace-period")),
    ("--annotation --blkio-weight --blkio-weight-device --cgroup-parent --cgroupns --cpu-count --cpu-percent \
        --cpu-rt-period --cpu-rt-runtime --cpuset-cpus --cpuset-mems --device --device-cgroup-rule --device-read-bps \
        --device-read-iops --device-write-bps --device-write-iops --domainname --gpus --io-maxbandwidth --io-maxiops \
        --ip --ip6 --ipc --isolation --kernel-memory --link-local-ip --mac-address --memory-swap --memory-swappiness \
        --oom-kill-disable --pid --privileged --runtime --security-opt --shm-size --storage-opt --use-api-socket \
        --userns --uts", Docker),
];

/// Returns each option of [`UNSUPPORTED_OPTIONS`] with its alternative.
fn unsupported_options() -> impl Iterator<Item = (&'static str, Alternative)> {
    UNSUPPORTED_OPTIONS
        .iter()
        .flat_map(|(options, alternative)| options.split(' ').map(|option| (option, *alternative)))
}

/// The first option of [`UNSUPPORTED_OPTIONS`] that the command line contains, if any.
#[derive(Debug, Default)]
pub struct ForeignOption(Option<(&'static str, Alternative)>);

impl ForeignOption {
    /// Fails if the command line contains an unsupported option. The hint gives specific advice, or refers to
    /// `service create` or to `docker run`. The error never quotes the option's value, which may be a secret.
    pub fn refuse(&self) -> Result<(), Report> {
        let Some((option, alternative)) = self.0 else { return Ok(()) };
        let hint = match alternative {
            Advice(hint) => hint.to_owned(),
            Service => service_option_hint(option),
            ServiceAs(service_option) => service_option_hint(service_option),
            Docker => WITH_DOCKER.to_owned(),
        };
        Err(Report::usage(format!("`wardroom run` has no option `{option}`")).hint(hint))
    }
}

fn service_option_hint(option: &str) -> String {
    format!("`wardroom service create` has {option}; or {WITH_DOCKER}")
}

impl Args for ForeignOption {
    fn augment_args(command: Command) -> Command {
        command.args(unsupported_options().map(|(option, _)| {
            let hidden = Arg::new(option).hide(true).action(ArgAction::Append);
            // We accept every option both with and without a value. There's no need to match Docker exactly, because
            // the command is refused as soon as one of these options is present.
            let hidden = hidden.num_args(0..=1).allow_negative_numbers(true);
            match option.strip_prefix("--") {
                Some(long) => hidden.long(long),
                None => hidden.short(option.trim_start_matches('-').chars().next()),
            }
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for ForeignOption {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(unsupported_options().find(|(option, _)| matches.contains_id(option))))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
