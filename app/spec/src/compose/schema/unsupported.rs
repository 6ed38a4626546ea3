//! Lists the Compose keys that wardroom ignores or refuses.
//!
//! A key is refused if ignoring it would make the service run incorrectly. The `reason` of a refused key tells the user
//! what to do instead.

use crate::compose::fields::{KeyReason, KeyReasons};

pub const REFUSED_TOP_LEVEL_KEYS: KeyReasons<'static> = &[
    KeyReason { keys: "include", reason: "pass each file with its own -c" },
    KeyReason { keys: "models", reason: "start them as services" },
];

pub const REFUSED_SERVICE_KEYS: KeyReasons<'static> = &[
    KeyReason { keys: "extends", reason: "repeat the keys, or share them with a YAML anchor" },
    KeyReason { keys: "gpus", reason: "list the devices under `devices:`" },
    KeyReason { keys: "label_file", reason: "list the labels under `labels:`" },
    KeyReason { keys: "volumes_from", reason: "list the volumes under `volumes:` of both services" },
];

/// The keys of a service that are ignored, as in `docker stack`. Each causes a warning unless its reason is empty.
pub const IGNORED_SERVICE_KEYS: KeyReasons<'static> = &[
    // The endpoint mode does not matter, because service names always resolve directly to the tasks, as with `dnsrr`.
    KeyReason { keys: "annotations attach cgroup deploy.endpoint_mode develop expose uts", reason: "" },
    KeyReason { keys: "build", reason: "wardroom does not build images" },
    KeyReason { keys: "container_name", reason: "tasks are named by service and slot" },
    KeyReason { keys: "credential_spec isolation", reason: "it applies only to Windows" },
    KeyReason { keys: "depends_on", reason: "all services start at once; let the program wait for what it needs" },
    KeyReason { keys: "deploy.placement.preferences", reason: "tasks are spread by the number of tasks on each node" },
    KeyReason {
        keys: "deploy.resources.reservations.cpus deploy.resources.reservations.devices \
         deploy.resources.reservations.generic_resources",
        reason: "tasks are placed by the number of tasks on each node, not by free resources",
    },
    KeyReason { keys: "device_cgroup_rules", reason: "list the devices under `devices:`" },
    KeyReason { keys: "external_links links", reason: "services on one network find each other by name" },
    KeyReason { keys: "mac_address", reason: "the engine chooses this setting" },
    KeyReason { keys: "post_start pre_stop", reason: "only the program itself is run" },
    KeyReason { keys: "profiles", reason: "every service in the file is deployed" },
    KeyReason { keys: "pull_policy", reason: "an image is pulled if it is missing" },
    KeyReason { keys: "scale", reason: "deploy.replicas is used instead" },
    KeyReason {
        keys: "blkio_config cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpuset \
         mem_swappiness memswap_limit oom_kill_disable storage_opt",
        reason: "only cpus, memory and pids can be limited",
    },
    KeyReason { keys: "volume_driver", reason: "specify the driver under the top-level `volumes:`" },
];
