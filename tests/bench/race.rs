//! Compares wardroom with Docker Swarm and etcd: starts three managers of each on this machine, and lets them take
//! turns on the same work.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use harness::daemon::Daemon;
use harness::engine::{IMAGE, image_or_skip};
use tokio::runtime::Runtime;
use wardroom_api::Client;
use wardroom_ca::NodeTls;

use crate::comparison::{Better, System, section, turns};
use crate::console::{memory_mib, rss_mib};
use crate::etcd::{self, Etcd};
use crate::keys::FullManager;
use crate::store::{BYTES, Detail, Store, WRITERS, create_all, next_write};
use crate::swarm::Swarm;
use crate::workloads::{self, Reader, wait};
use crate::{cluster, machine_limits, ms};

pub(crate) const OPTION: &str = "--race";
const QUICK_OPTION: &str = "--quick";
const CLIENTS: [usize; 4] = [1, 8, 32, 64];
/// Memory counts as stable when it has not changed by a hundredth for this long.
const STABLE: Duration = Duration::from_secs(3);

/// How much work the race contains.
struct RunSize {
    rounds: usize,
    /// The secrets that all clients create in one turn.
    creates: usize,
    /// The secrets in a store that counts as full.
    full: usize,
    /// How many containers a service has, and how many turns it takes.
    services: &'static [(usize, usize)],
    /// The containers that are replaced one by one.
    replaced: usize,
    /// How often each system loses its leader. Docker Swarm needs more than ten seconds each time.
    kills: [usize; 3],
    /// The secrets of a manager whose start is measured.
    stored: usize,
}

const FULL: RunSize = RunSize {
    rounds: 5,
    creates: 400,
    full: 20_000,
    services: &[(10, 3), (100, 1)],
    replaced: 8,
    kills: [20, 5, 20],
    stored: 10_000,
};
const QUICK: RunSize = RunSize {
    rounds: 3,
    creates: 100,
    full: 3_000,
    services: &[(10, 1)],
    replaced: 2,
    kills: [3, 2, 3],
    stored: 1_000,
};

/// The running systems.
struct Race<'a> {
    runtime: &'a Runtime,
    size_of_run: &'static RunSize,
    dir: &'a Path,
    daemons: Vec<Daemon>,
    /// The identity of an operator.
    tls: NodeTls,
    swarm: Option<Swarm>,
    etcd: Option<Etcd>,
}

pub(crate) fn run(arguments: &[String]) {
    let size_of_run = if arguments.iter().any(|argument| argument == QUICK_OPTION) { &QUICK } else { &FULL };
    let started = Instant::now();
    let dir = std::env::temp_dir();
    let runtime = Runtime::new().unwrap();
    let _inside = runtime.enter();
    let mut race = Race::start(&runtime, size_of_run, &dir);
    section("Size of the leader");
    let empty = race.sizes("without secrets");
    section(&format!("Secrets of {BYTES} bytes created a second"));
    race.creates("few", "almost empty store");
    race.fill();
    race.creates("many", &format!("{} secrets or more", size_of_run.full));
    section("Size of the leader");
    race.growth(empty);
    println!("  Docker Swarm and etcd reserve their logs in files of 64 MB.");
    race.services();
    section("Other work, milliseconds");
    race.list();
    race.replaced();
    race.kills();
    race.starts();
    println!("\nThe race took {} s.", started.elapsed().as_secs());
}

impl<'a> Race<'a> {
    /// Starts the systems, and prints what is compared.
    fn start(runtime: &'a Runtime, size_of_run: &'static RunSize, dir: &'a Path) -> Self {
        let anchors = machine_limits::measure();
        let fdatasync = ms(anchors.fdatasync);
        let round_trip = ms(anchors.round_trip);
        println!("This machine: fdatasync {fdatasync}, round trip {round_trip}. All systems and clients share it.\n");
        println!("wardroom      three managers, called by gRPC over mutual TLS; values are encrypted on the disks");
        let swarm = Swarm::start(dir, 3);
        match &swarm {
            Ok(swarm) => println!(
                "Docker Swarm  {}, three managers with an engine each, called by HTTP over their sockets, for \
                 services by the command line; values are encrypted on the disks",
                swarm.version()
            ),
            Err(reason) => println!("Docker Swarm  left out, as are containers of wardroom: {reason}"),
        }
        let etcd = etcd::is_installed().then(|| Etcd::start(runtime, &dir.join("etcd"), 3));
        match &etcd {
            Some(etcd) => println!(
                "etcd          {}, three members, called by gRPC over mutual TLS; values are not encrypted on the \
                 disks",
                etcd.version(runtime)
            ),
            None => println!("etcd          left out, because it is not installed (Debian's package is etcd-server)"),
        }
        println!(
            "\nEach figure is the median of several turns (lowest-highest). `x` is how many times better wardroom is: \
             the median of the rounds."
        );
        let daemons = cluster::three(dir);
        let tls = cluster::operator(&daemons[0], dir);
        Self { runtime, size_of_run, dir, daemons, tls, swarm: swarm.ok(), etcd }
    }

    /// The number of turns for each system that runs.
    fn rounds(&self, rounds: usize) -> [usize; 3] {
        [rounds, if self.swarm.is_some() { rounds } else { 0 }, if self.etcd.is_some() { rounds } else { 0 }]
    }

    fn swarm(&self) -> &Swarm {
        self.swarm.as_ref().expect("only a system that runs takes turns")
    }

    fn etcd(&self) -> &Etcd {
        self.etcd.as_ref().expect("only a system that runs takes turns")
    }

    fn leader(&self, system: System) -> usize {
        match system {
            System::Wardroom => cluster::leader(self.runtime, &self.daemons),
            System::Swarm => self.swarm().leader(),
            System::Etcd => self.etcd().leader(self.runtime),
        }
    }

    /// A client with its own connection to a manager.
    fn client(&self, system: System, manager: usize) -> Store {
        match system {
            System::Wardroom => Store::wardroom(&self.daemons[manager % self.daemons.len()].address, &self.tls),
            System::Swarm => Store::Swarm(self.swarm().client(manager)),
            System::Etcd => Store::Etcd(self.etcd().client(manager)),
        }
    }

    /// Clients of all managers, the first one of the leader. Each is connected already.
    fn clients(&self, system: System, number: usize, prefix: &str) -> Vec<Store> {
        let leader = self.leader(system);
        let clients: Vec<Store> = (0..number).map(|client| self.client(system, leader + client)).collect();
        self.runtime.block_on(create_all(clients.clone(), &format!("{prefix}-first"), BYTES, 1));
        clients
    }

    fn creates(&self, prefix: &str, store: &str) {
        for number in CLIENTS {
            let what = format!("{number} client{}, {store}", plural(number));
            turns(self.rounds(self.size_of_run.rounds), Better::Higher, &[what], |system, round| {
                let prefix = format!("{prefix}-{number}-{round}");
                let clients = self.clients(system, number, &prefix);
                let started = Instant::now();
                let create = create_all(clients, &prefix, BYTES, self.size_of_run.creates.div_ceil(number));
                let created = self.runtime.block_on(create).len();
                vec![count(created) / started.elapsed().as_secs_f64()]
            });
        }
    }

    fn fill(&self) {
        turns(self.rounds(1), Better::Higher, &[], |system, _| {
            let clients = self.clients(system, WRITERS, "fill");
            let there = self.runtime.block_on(clients[0].list(Detail::Names));
            let missing = self.size_of_run.full.saturating_sub(there);
            self.runtime.block_on(create_all(clients, "fill", BYTES, missing.div_ceil(WRITERS)));
            Vec::new()
        });
    }

    /// The leader's memory, the part of it that is not mapped from files such as the program, and its disk, in MiB.
    fn size(&self, system: System) -> [f64; 3] {
        let leader = self.leader(system);
        let (process, data) = match system {
            System::Wardroom => (self.daemons[leader].pid(), self.daemons[leader].state_dir.clone()),
            System::Swarm => self.swarm().pid_and_dir(leader),
            System::Etcd => self.etcd().pid_and_dir(leader),
        };
        let mut last = rss_mib(process);
        let mut since = Instant::now();
        wait("the memory is stable", || {
            let now = rss_mib(process);
            if (now - last).abs() > last / 100.0 {
                last = now;
                since = Instant::now();
            }
            since.elapsed() > STABLE
        });
        [last, memory_mib(process, "RssAnon"), disk_mib(&data)]
    }

    /// Prints the sizes, and returns the memory of each system.
    fn sizes(&self, when: &str) -> [f64; 3] {
        let rows = ["memory", "anonymous memory", "disk"].map(|what| format!("{what} {when}, MiB"));
        let mut memory = [0.0; 3];
        turns(self.rounds(1), Better::Lower, &rows, |system, _| {
            let sizes = self.size(system);
            memory[system as usize] = sizes[0];
            sizes.to_vec()
        });
        memory
    }

    /// The number of secrets, which is the same in all systems.
    fn stored(&self) -> usize {
        self.runtime.block_on(self.client(System::Wardroom, self.leader(System::Wardroom) + 1).list(Detail::Names))
    }

    /// Measures how much the secrets have added to the leader's memory.
    fn growth(&self, before: [f64; 3]) {
        let stored = self.stored();
        let now = self.sizes(&format!("with {stored} secrets"));
        let row = format!("memory for each secret of {BYTES} bytes, KiB");
        turns(self.rounds(1), Better::Lower, &[row], |system, _| {
            vec![(now[system as usize] - before[system as usize]) * 1024.0 / count(stored)]
        });
    }

    fn list(&self) {
        let [wardroom, swarm, etcd] = self.rounds(self.size_of_run.rounds);
        let lists =
            [("names", Detail::Names, [wardroom, 0, etcd]), ("metadata", Detail::Metadata, [wardroom, swarm, 0])];
        for (what, detail, rounds) in lists {
            let row = format!("list the {what} of {} secrets", self.stored());
            turns(rounds, Better::Lower, &[row], |system, round| {
                let client = self.clients(system, 1, &format!("list-{what}-{round}")).remove(0);
                let started = Instant::now();
                self.runtime.block_on(client.list(detail));
                vec![in_ms(started.elapsed())]
            });
        }
    }

    /// Measures services. etcd has none.
    fn services(&self) {
        let client = Client::unix(&self.daemons[0].socket);
        let both = |measure: &dyn Fn(Reader) -> [Duration; 3]| {
            let [_, read_again, _] = measure(Reader::ReadsAgain);
            let [created, restarted, revoked] = measure(Reader::MustRestart);
            [created, read_again, restarted, revoked].map(in_ms).to_vec()
        };
        let of =
            |run: workloads::Run, tasks| both(&|reader| workloads::tasks(self.runtime, &client, tasks, run, reader));
        let rows = [
            "create: until each program has read its secret",
            "rotate: programs that can read again",
            "rotate: programs that must restart",
            "revoke: until it is erased",
        ];
        let rows = rows.map(str::to_owned);
        section("A service of 10 processes, milliseconds");
        turns([self.size_of_run.rounds, 0, 0], Better::Lower, &rows, |_, _| of(workloads::process, 10));
        let Some(swarm) = &self.swarm else { return };
        image_or_skip("the race").expect("containers need a static busybox (Debian's package is busybox-static)");
        for &(tasks, rounds) in self.size_of_run.services {
            section(&format!("A service of {tasks} container{}, milliseconds", plural(tasks)));
            turns([rounds, rounds, 0], Better::Lower, &rows, |system, _| match system {
                System::Wardroom => of(workloads::container, tasks),
                _ => both(&|reader| swarm.tasks(tasks, reader)),
            });
        }
        println!("  A rotation ends when every program has read the new value. Both systems change all tasks at once.");
        println!("  Docker Swarm can only replace the containers, and revokes by removing the service.");
    }

    /// Measures an update that replaces the containers of a service one by one, with the same command line for both.
    fn replaced(&self) {
        let Some(swarm) = &self.swarm else { return };
        let replicas = self.size_of_run.replaced.to_string();
        let row = format!("replace {replicas} containers one by one");
        turns([1, 1, 0], Better::Lower, &[row], |system, _| {
            let run = |arguments: &[&str]| match system {
                System::Wardroom => drop(self.daemons[0].run(arguments).ok()),
                _ => drop(swarm.docker(arguments)),
            };
            let create =
                ["service", "create", "--quiet", "--no-resolve-image", "--name", "web", "--replicas", &replicas];
            let constraint = swarm.first_only();
            let only_there: &[&str] =
                if matches!(system, System::Swarm) { &["--constraint", &constraint] } else { &[] };
            run(&[&create[..], only_there, &["--stop-signal", "SIGKILL", &IMAGE, "sleep", "100000"]].concat());
            let started = Instant::now();
            run(&["service", "update", "--quiet", "--no-resolve-image", "--force", "web"]);
            let taken = started.elapsed();
            run(&["service", "rm", "web"]);
            vec![in_ms(taken)]
        });
    }

    fn kills(&mut self) {
        let row = "leader killed until the next write".to_owned();
        let runs = self.rounds(1);
        let kills = std::array::from_fn(|system| runs[system] * self.size_of_run.kills[system]);
        turns(kills, Better::Lower, &[row], |system, round| {
            let leader = self.leader(system);
            // The client of another manager.
            let client = self.client(system, leader + 1);
            self.runtime.block_on(client.create(format!("before-kill-{round}"), vec![b'v'])).unwrap();
            match (system, &mut self.swarm, &mut self.etcd) {
                (System::Swarm, Some(swarm), _) => swarm.kill(leader),
                (System::Etcd, _, Some(etcd)) => etcd.kill(leader),
                _ => self.daemons[leader].kill(),
            }
            let taken = next_write(self.runtime, &client, &format!("after-kill-{round}"));
            match (system, &mut self.swarm, &mut self.etcd) {
                (System::Swarm, Some(swarm), _) => swarm.restart(leader),
                (System::Etcd, _, Some(etcd)) => etcd.restart(leader),
                _ => self.daemons[leader].start(),
            }
            vec![in_ms(taken)]
        });
    }

    /// Measures the start of a single manager until it finds a secret. Those of wardroom and Docker Swarm are locked.
    fn starts(self) {
        const SOUGHT: &str = "secret-7-7";
        let rounds = self.rounds(self.size_of_run.rounds);
        let Self { runtime, size_of_run, dir, daemons, swarm, etcd, .. } = self;
        drop((daemons, swarm, etcd));
        let dir = dir.join("full");
        std::fs::create_dir(&dir).unwrap();
        let store =
            |clients| runtime.block_on(create_all(clients, "secret", BYTES, size_of_run.stored.div_ceil(WRITERS)));
        let mut full = FullManager::new(runtime, &dir, size_of_run.stored, 0);
        full.daemon.stop();
        let mut swarm = (rounds[1] > 0).then(|| {
            let swarm = Swarm::start(&dir, 1).unwrap();
            store((0..WRITERS).map(|_| Store::Swarm(swarm.client(0))).collect());
            let key = swarm.autolock();
            (swarm, key)
        });
        let mut etcd = (rounds[2] > 0).then(|| {
            let etcd = Etcd::start(runtime, &dir.join("etcd"), 1);
            store((0..WRITERS).map(|_| Store::Etcd(etcd.client(0))).collect());
            etcd
        });
        let row = format!("start and unlock with {} secrets", size_of_run.stored);
        turns(rounds, Better::Lower, &[row], |system, _| {
            vec![in_ms(match (system, &mut swarm, &mut etcd) {
                (System::Swarm, Some((swarm, key)), _) => swarm.start_locked(runtime, key, SOUGHT),
                (System::Etcd, _, Some(etcd)) => {
                    etcd.kill(0);
                    let started = Instant::now();
                    etcd.restart(0);
                    let client = etcd.client(0);
                    wait("etcd answers", || {
                        runtime.block_on(etcd::list(&client, SOUGHT, true)).is_ok_and(|found| found == 1)
                    });
                    started.elapsed()
                }
                _ => {
                    let taken = full.start(runtime);
                    // Its work after the first answer would delay the others.
                    full.daemon.stop();
                    taken
                }
            })]
        });
        println!("  One manager each, until it finds a secret. etcd has no lock.");
    }
}

#[allow(clippy::cast_precision_loss)] // small numbers
fn count(number: usize) -> f64 {
    number as f64
}

fn plural(number: usize) -> &'static str {
    if number == 1 { "" } else { "s" }
}

fn in_ms(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

fn disk_mib(dir: &Path) -> f64 {
    let output = Command::new("du").arg("-sk").arg(dir).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    text.split_whitespace().next().unwrap().parse::<f64>().unwrap() / 1024.0
}
