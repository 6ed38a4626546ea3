//! Draws the commands of a team from a seed, and checks that each ends for `shop` as it does for `twin`.

use crate::Verdict;
use crate::docker::{Service, Swarm, eventually};
use crate::health::{CHECKED, Health};
use crate::random_choices::Dice;
use crate::site::{BROKEN_IMAGE, GOOD_IMAGES, SECRETS, SERVICES, Site};
use crate::values::{self, JOB, Values};

/// The errors of Docker's client if the service or its secret is replaced between the client's read and its write.
/// Docker's API has no lock that could prevent this.
const LOST_RACES: [&str; 2] = ["update out of sequence", "secret not found"];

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
            first_name: Ok(()),
        }
    }

    pub(crate) fn work(mut self, steps: u64) -> Verdict {
        self.deploy_good()?;
        for _ in 0..steps {
            self.health.protect(&self.swarm);
            let outcome = self.step();
            self.health.verdict().and(outcome)?;
        }
        self.health.protect(&self.swarm);
        self.values.are_current_or_reported(self.site)?;
        self.health.verdict()?;

        self.site.note("# The team repairs everything.");
        self.set_availability("active")?;
        if self.swarm.service(JOB).is_some() {
            self.toggle_job()?;
        }
        if self.is_api_paused() {
            self.deploy_good()?;
        }
        self.values.are_all_current(self.site)?;
        self.health.verdict().and(self.first_name)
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
            11..13 => self.update(service, &format!("--image {}", self.dice.pick(&GOOD_IMAGES))),
            13 => self.update(service, &format!("--replicas {}", self.dice.between(2, 4))),
            14 => self.toggle_job(),
            15 => self.recreate_stacks(),
            16 => self.replace_worker(),
            _ if self.worker_availability != "active" => self.set_availability("active"),
            _ => self.set_availability(if self.dice.one_in(2) { "pause" } else { "drain" }),
        };
        self.after_command();
        outcome
    }

    fn rotate(&mut self) -> &'static str {
        let secret = *self.dice.pick(&["db", "db", SECRETS[1]]);
        self.is_untouched = false;
        self.site.rotate(secret, &self.values.next(secret));
        secret
    }

    fn after_command(&mut self) {
        if std::mem::take(&mut self.rotates_after_command) {
            self.rotate();
        }
    }

    fn rotate_to_the_end(&mut self) -> Verdict {
        let secret = self.rotate();
        if self.worker_availability == "pause" {
            return Ok(());
        }
        // `api` does not have `tls`, so it must not hold up that rotation.
        if secret == "db" && self.is_api_paused() {
            return self.await_blocked_rotation();
        }
        values::await_rotation(self.site, secret)?;
        if self.swarm.service(JOB).is_none() && self.first_name.is_ok() {
            self.first_name = self.values.is_under_first_name(self.site, secret);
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
        let secret = self.rotate();
        let name = self.values.current(secret).replace('-', "_v");
        eventually(|| {
            let has_it = self.swarm.service("shop_web").is_some_and(|web| web.secrets().contains(&name.as_str()));
            if has_it || !is_free { Ok(()) } else { Err(format!("shop_web does not get {name}")) }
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
        self.health.release("api");
        let (site, release) = (self.site, self.release);
        self.in_both_stacks(&SERVICES.map(|(name, _)| name), |stack| site.deploy(stack, image, release))
    }

    fn update(&mut self, service: &str, change: &str) -> Verdict {
        self.health.release("api");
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
        self.health.release("api");
        let site = self.site;
        let roll_back = |stack: &str| site.docker(&format!("service rollback -d {stack}_{service}"));
        if self.is_untouched || twin.is_paused() {
            return self.in_both_stacks(&[service], roll_back);
        }
        // It need not return to the same image as its twin, but it has to work.
        let shop = self.swarm.service(&format!("shop_{service}")).unwrap();
        if GOOD_IMAGES.contains(&shop.previous_image()) && roll_back("shop").is_ok() {
            self.after_command();
            if self.swarm.await_rest(&format!("shop_{service}"))?.is_paused() {
                return Err(format!("the rollback of shop_{service} has failed"));
            }
        }
        self.deploy_good()
    }

    fn in_both_stacks(&mut self, services: &[&str], command: impl Fn(&str) -> Verdict) -> Verdict {
        match command("shop") {
            Err(error) if LOST_RACES.iter().any(|race| error.contains(race)) => return self.deploy_after_lost_race(),
            other => other?,
        }
        self.after_command();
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

    /// wardroom must not run the job again, so the job keeps its value.
    fn toggle_job(&mut self) -> Verdict {
        self.is_untouched = false;
        if self.swarm.service(JOB).is_some() {
            return self.site.docker(&format!("service rm {JOB}"));
        }
        let options = format!("--name {JOB} --mode replicated-job --network host --secret db");
        eventually(|| self.site.docker(&format!("service create -d --no-resolve-image {options} good:1 sleep 0")))
    }

    fn release_all(&self) {
        for service in CHECKED {
            self.health.release(service);
        }
    }

    fn recreate_stacks(&mut self) -> Verdict {
        self.release_all();
        self.site.docker("stack rm shop twin")?;
        self.deploy_good()
    }

    fn replace_worker(&mut self) -> Verdict {
        self.release_all();
        self.site.replace_worker()?;
        self.worker_availability = "active";
        self.await_rest()
    }

    fn set_availability(&mut self, availability: &'static str) -> Verdict {
        if availability == self.worker_availability {
            return Ok(());
        }
        if availability == "drain" {
            self.release_all();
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
        self.await_rest()
    }
}
