//! Draws the commands of a team from a seed, and checks that each ends for `shop` as it does for `twin`.

use std::collections::BTreeSet;

use crate::Verdict;
use crate::docker::{Service, Swarm, eventually};
use crate::health::{CHECKED, Health};
use crate::random_choices::Dice;
use crate::site::{BROKEN_IMAGE, GOOD_IMAGES, SECRETS, SERVICES, Site};
use crate::values::{self, JOB, Values};

/// The errors of Docker's client if the service or its secret is replaced between the client's read and its write.
/// Docker's API has no lock that could prevent this.
const LOST_RACES: [&str; 4] = ["update out of sequence", "not found", "only updates to Labels", "AlreadyExists"];

#[derive(Debug, Default)]
pub(crate) struct Counts {
    rotations: u32,
    commands: u32,
    /// The commands that Docker has refused because of a write by wardroom.
    refused: u32,
    /// The outages after a command has interrupted an update by wardroom, which every plan warns of.
    outages_after_interruption: u32,
}

/// When a rotation begins, in relation to the command of a step.
#[derive(Clone, Copy)]
enum Rotation {
    None,
    /// It ends before the command, or is blocked by what is paused.
    Before,
    /// The command comes while Docker replaces tasks for it.
    JustBefore,
    JustAfter,
}

pub(crate) struct Team<'a> {
    site: &'a Site,
    swarm: Swarm,
    health: &'a Health,
    dice: Dice,
    values: Values,
    release: u32,
    worker_availability: &'static str,
    /// Whether wardroom has had no reason to write to a service since the last `stack deploy`. Docker keeps only one
    /// previous spec, so any write changes what `docker service rollback` does.
    is_untouched: bool,
    rotates_after_command: bool,
    counts: Counts,
    /// The services that are down in a rotation, according to its plan.
    announced: BTreeSet<&'static str>,
    /// The services whose update by wardroom this step has interrupted.
    interrupted: BTreeSet<&'static str>,
    /// The services whose health in this step depends on Docker's random choice of a task or a node, also in `twin`.
    up_to_chance: BTreeSet<&'static str>,
    /// Reported last, because what an old value does to the deployments says more.
    first_name: Verdict,
}

impl<'a> Team<'a> {
    pub(crate) fn new(site: &'a Site, health: &'a Health, seed: u64) -> Self {
        Self {
            site,
            swarm: site.swarm(),
            health,
            dice: Dice::new(seed, "team"),
            values: Values::default(),
            release: 0,
            worker_availability: "active",
            is_untouched: true,
            rotates_after_command: false,
            counts: Counts::default(),
            announced: BTreeSet::new(),
            interrupted: BTreeSet::new(),
            up_to_chance: BTreeSet::new(),
            first_name: Ok(()),
        }
    }

    pub(crate) fn work(mut self, steps: u64) -> Verdict<Counts> {
        self.deploy_good()?;
        self.health.take_outages();
        for _ in 0..steps {
            let outcome = self.step();
            self.compare_health().and(outcome)?;
        }
        self.values.are_current_or_reported(self.site)?;
        self.compare_health()?;

        self.site.note("# The team repairs everything.");
        self.set_availability("active")?;
        if self.is_api_paused() {
            self.deploy_good()?;
        }
        self.values.are_all_current(self.site)?;
        if self.swarm.service(JOB).is_some() {
            self.toggle_job()?;
        }
        self.compare_health().and(self.first_name)?;
        let counts = self.counts;
        // A rotation moves two services and replaces one name, each of which a command can meet.
        if counts.refused > 3 * counts.rotations {
            Err(format!("too many commands fail: {counts:?}"))
        } else {
            Ok(counts)
        }
    }

    fn compare_health(&mut self) -> Verdict {
        for name in self.health.take_outages() {
            if self.announced.contains(name) || self.up_to_chance.contains(name) {
                continue;
            }
            if !self.interrupted.contains(name) {
                return Err(format!("shop_{name} has lost its last healthy task, and its twin has not"));
            }
            self.counts.outages_after_interruption += 1;
        }
        // A paused update can leave a service down for several steps.
        let is_down = |name: &&str| self.swarm.service(&format!("shop_{name}")).is_none_or(|shop| shop.healthy() == 0);
        let explained = std::mem::take(&mut self.interrupted).into_iter().chain(std::mem::take(&mut self.up_to_chance));
        self.up_to_chance = explained.filter(is_down).collect();
        Ok(())
    }

    fn step(&mut self) -> Verdict {
        use Rotation::{Before, JustAfter, JustBefore, None};
        match *self.dice.pick(&[None, None, None, None, None, Before, JustBefore, JustBefore, JustAfter]) {
            None => {}
            Before => self.rotate_to_the_end()?,
            JustBefore => self.rotate_until_it_restarts()?,
            JustAfter => self.rotates_after_command = true,
        }
        let service = *self.dice.pick(&CHECKED);
        // After a failed deployment, a team rolls back or deploys a fix, but not at once.
        let is_paused = self.is_api_paused();
        let outcome = match self.dice.below(20) {
            0..4 => self.deploy_good(),
            4..8 if is_paused => self.roll_back("api"),
            4..7 => self.deploy(BROKEN_IMAGE),
            7 => self.update(service, &format!("--image {BROKEN_IMAGE}")),
            8..11 => self.roll_back(service),
            11..14 if is_paused => Ok(()),
            11 => self.update(service, &format!("--image {}", self.dice.pick(&GOOD_IMAGES))),
            13 => self.update(service, &format!("--replicas {}", self.dice.between(2, 4))),
            12 | 14 => self.toggle_job(),
            15 => self.recreate_stacks(),
            16 => self.replace_worker(),
            _ if self.worker_availability != "active" => self.set_availability("active"),
            _ => self.set_availability(if self.dice.one_in(2) { "pause" } else { "drain" }),
        };
        outcome.and(self.after_command())
    }

    fn rotate(&mut self) -> Verdict<&'static str> {
        let secret = *self.dice.pick(&["db", "db", SECRETS[1]]);
        // A context runs one rotation of a secret at a time.
        if self.site.is_rotating(secret)? {
            return Ok(secret);
        }
        self.is_untouched = false;
        self.counts.rotations += 1;
        let plan = self.site.rotate(secret, &self.values.next(secret))?;
        self.announced.extend(CHECKED.into_iter().filter(|name| plan.contains(&format!("shop_{name} is down"))));
        Ok(secret)
    }

    fn after_command(&mut self) -> Verdict {
        if std::mem::take(&mut self.rotates_after_command) {
            self.rotate()?;
        }
        Ok(())
    }

    fn rotate_to_the_end(&mut self) -> Verdict {
        let secret = self.rotate()?;
        if self.worker_availability == "pause" {
            return Ok(());
        }
        // `api` does not have `tls`, so it must not hold up that rotation.
        if secret == "db" && self.is_api_paused() {
            return self.await_blocked_rotation();
        }
        values::await_rotation(self.site, secret)?;
        let check = || self.values.is_under_first_name(self.site, secret);
        if self.first_name.is_ok() {
            // A job keeps the name until it has finished.
            self.first_name = if self.swarm.service(JOB).is_some() { eventually(check) } else { check() };
        }
        Ok(())
    }

    /// The rotation has to wait for the paused deployment, without a write to its service.
    fn await_blocked_rotation(&self) -> Verdict {
        eventually(|| {
            if !self.swarm.service("shop_api").unwrap().is_paused() {
                return Ok(Err("the rotation has resumed the paused deployment of shop_api".to_owned()));
            }
            let rotations = self.site.ask("rotation ls").out;
            if rotations.contains("shop_api has a paused") { Ok(Ok(())) } else { Err(rotations) }
        })?
    }

    fn rotate_until_it_restarts(&mut self) -> Verdict {
        let is_free = self.worker_availability != "pause" && !self.is_api_paused();
        let secret = self.rotate()?;
        let value = self.values.current(secret);
        eventually(|| {
            let has_it = self
                .swarm
                .service("shop_web")
                .is_some_and(|web| web.secrets().iter().any(|name| self.swarm.secret_has(name, &value)));
            if has_it || !is_free || !values::is_rotating(self.site) {
                Ok(())
            } else {
                Err(format!("shop_web does not get {value}"))
            }
        })
    }

    fn is_api_paused(&self) -> bool {
        self.swarm.service("twin_api").is_some_and(|api| api.is_paused())
    }

    fn deploy_good(&mut self) -> Verdict {
        self.deploy(GOOD_IMAGES[(self.release as usize + 1) % GOOD_IMAGES.len()])
    }

    fn deploy(&mut self, image: &str) -> Verdict {
        self.release += 1;
        self.is_untouched = !values::is_rotating(self.site) && self.swarm.service(JOB).is_none();

        let (site, release) = (self.site, self.release);
        self.in_both_stacks(&SERVICES.map(|(name, _)| name), |stack| site.deploy(stack, image, release))
    }

    fn update(&mut self, service: &str, change: &str) -> Verdict {
        let site = self.site;
        let update =
            |stack: &str| site.docker(&format!("service update -d --no-resolve-image {change} {stack}_{service}"));
        self.in_both_stacks(&[service], update)
    }

    fn roll_back(&mut self, service: &str) -> Verdict {
        let twin = self.swarm.service(&format!("twin_{service}")).unwrap();
        if !GOOD_IMAGES.contains(&twin.previous_image()) {
            return Ok(());
        }

        let site = self.site;
        let roll_back = |stack: &str| site.docker(&format!("service rollback -d {stack}_{service}"));
        if self.is_untouched || twin.is_paused() {
            return self.in_both_stacks(&[service], roll_back);
        }
        // It need not return to the same image as its twin, but it has to work.
        let shop = self.swarm.service(&format!("shop_{service}")).unwrap();
        if GOOD_IMAGES.contains(&shop.previous_image()) && self.run_in_shop(&[service], || roll_back("shop"))? {
            self.after_command()?;
            if self.swarm.await_rest(&format!("shop_{service}"))?.is_paused() {
                return Err(format!("the rollback of shop_{service} has failed"));
            }
        }
        self.deploy_good()
    }

    /// Runs a command that writes these services of `shop`. Returns `false` if it has lost a race.
    fn run_in_shop(&mut self, services: &[&str], command: impl Fn() -> Verdict) -> Verdict<bool> {
        let read = |stack: &str, name: &str| self.swarm.service(&format!("{stack}_{name}"));
        let is_rotating = values::is_rotating(self.site) || self.swarm.service(JOB).is_some();
        let before = CHECKED.map(|name| (name, read("shop", name)));
        let outcome = command();
        for (name, before) in before.into_iter().filter(|(name, _)| services.contains(name)) {
            if read("twin", name).is_none_or(|twin| twin.is_paused()) {
                self.up_to_chance.insert(name);
            } else if is_rotating && read("shop", name).zip(before).is_some_and(|(now, old)| now.has_interrupted(&old))
            {
                self.interrupted.insert(name);
            }
        }
        self.counts.commands += 1;
        match outcome {
            // Docker's own writes can cause the first of these errors too.
            Err(error)
                if error.contains(LOST_RACES[0])
                    || (is_rotating && LOST_RACES.iter().any(|race| error.contains(race))) =>
            {
                self.counts.refused += u32::from(is_rotating);
                Ok(false)
            }
            other => other.map(|()| true),
        }
    }

    fn in_both_stacks(&mut self, services: &[&str], command: impl Fn(&str) -> Verdict) -> Verdict {
        if !self.run_in_shop(services, || command("shop"))? {
            return self.deploy_after_lost_race();
        }
        self.after_command()?;
        eventually(|| command("twin"))?;
        services.iter().try_for_each(|service| self.compare(service))
    }

    /// Some services may have been deployed, so the stacks differ until the next deployment.
    fn deploy_after_lost_race(&mut self) -> Verdict {
        self.await_rest()?;
        self.deploy_good()?;
        self.is_untouched = false;
        Ok(())
    }

    fn compare(&self, service: &str) -> Verdict {
        let outcome =
            |service: Service| format!("{}{}", service.image(), if service.is_paused() { ", paused" } else { "" });
        let twin = outcome(self.swarm.await_rest(&format!("twin_{service}"))?);
        let shop = outcome(self.swarm.await_rest(&format!("shop_{service}"))?);
        if shop == twin { Ok(()) } else { Err(format!("{service} ends on {shop}, but without wardroom on {twin}")) }
    }

    fn await_rest(&self) -> Verdict {
        for (service, _) in SERVICES {
            for name in [format!("shop_{service}"), format!("twin_{service}")] {
                // A first deployment that has lost a race leaves services out.
                if self.swarm.service(&name).is_some() {
                    self.swarm.await_rest(&name)?;
                }
            }
        }
        Ok(())
    }

    /// Starts a migration, or removes it after it has run exactly once.
    fn toggle_job(&mut self) -> Verdict {
        self.is_untouched = false;
        if self.swarm.service(JOB).is_some() {
            eventually(|| match self.site.read("job.log").as_str() {
                "start\nend\n" => Ok(()),
                log => Err(format!("the job has written {log:?}")),
            })?;
            return self.site.docker(&format!("service rm {JOB}"));
        }
        let log = self.site.save("job.log", "");
        let script =
            self.site.save("job", &format!("echo start >>/log; sleep {}; echo end >>/log", self.dice.pick(&[0, 15])));
        let mode = self.dice.pick(&["--mode replicated-job", "--restart-condition none"]);
        let options = format!(
            "--name {JOB} {mode} --network host --secret db --constraint node.role==manager \
             --mount type=bind,src={log},dst=/log --mount type=bind,src={script},dst=/job"
        );
        eventually(|| self.site.docker(&format!("service create -d --no-resolve-image {options} good:1 sh /job")))
    }

    /// Docker places the tasks of the two stacks differently.
    fn before_worker_leaves(&mut self) {
        let worker = self.site.worker_id();
        let is_rotating = values::is_rotating(self.site);
        for name in CHECKED {
            if self.swarm.service(&format!("shop_{name}")).unwrap().runs_only_on(&worker) {
                self.up_to_chance.insert(name);
            } else if is_rotating {
                self.interrupted.insert(name);
            }
        }
    }

    fn recreate_stacks(&mut self) -> Verdict {
        // Docker would refuse to remove a secret of the stack that the job uses.
        if self.swarm.service(JOB).is_some() {
            self.toggle_job()?;
        }
        eventually(|| self.site.docker("stack rm shop twin"))?;
        self.deploy_good()
    }

    fn replace_worker(&mut self) -> Verdict {
        self.before_worker_leaves();
        self.site.replace_worker()?;
        self.worker_availability = "active";
        self.await_rest()
    }

    fn set_availability(&mut self, availability: &'static str) -> Verdict {
        if availability == self.worker_availability {
            return Ok(());
        }
        if availability == "drain" {
            self.before_worker_leaves();
        }
        let worker = self.site.worker_id();
        eventually(|| self.site.docker(&format!("node update --availability {availability} {worker}")))?;
        self.worker_availability = availability;
        if availability == "drain" {
            let exists = |name: &&str| self.swarm.service(&format!("shop_{name}")).unwrap().runs_on(&worker);
            eventually(|| {
                CHECKED.into_iter().find(exists).map_or(Ok(()), |name| Err(format!("{name} is not drained")))
            })?;
        }
        if availability == "pause" && self.has_stranded_update(&worker)? {
            return self.set_availability("active");
        }
        self.await_rest()
    }

    /// If a node is paused in the middle of any update of a global service, Docker still stops the task there, and
    /// cannot start its replacement. wardroom must then say what to do.
    fn has_stranded_update(&self, worker: &str) -> Verdict<bool> {
        eventually(|| {
            let Some(proxy) = self.swarm.service("shop_proxy") else { return Ok(false) };
            if proxy.state() != "updating" && !proxy.is_pending_on(worker) {
                return Ok(false);
            }
            let report = self.site.ask("rotation ls").out + &self.site.ask("status").out;
            let is_reported = report.contains("shop_proxy has a task on the paused node");
            if proxy.is_pending_on(worker) && is_reported {
                Ok(true)
            } else {
                Err(format!("shop_proxy is stuck: {report}"))
            }
        })
    }
}
