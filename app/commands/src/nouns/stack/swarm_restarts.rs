//! Finds the services that a deployment on a Docker Swarm restarts because of a secret.
//!
//! Docker replaces a task whenever its secret gets another name, even if the value is the same.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Secret, Service, Task, TaskState};
use wardroom_spec::compose::Stack;

/// A running service of the stack that has the secret.
pub struct User<'a> {
    pub service: &'a Service,
    running: usize,
    /// Docker's names of the versions that its tasks have.
    names: Vec<&'a str>,
}

impl User<'_> {
    pub fn has(&self, docker_name: &str) -> bool {
        self.names.contains(&docker_name)
    }

    /// Docker follows the update settings of the new spec.
    pub fn outage_warning(&self, stack: &Stack) -> Option<String> {
        let name = &self.service.spec.as_ref()?.name;
        let spec = stack.services.iter().map(|new| &new.value).find(|new| new.name == *name)?;
        spec.outage_warning(self.running).filter(|_| !spec.runs_once())
    }
}

pub fn users<'a>(view: &'a ClusterView, stack: &Stack, secret: &'a Secret) -> Vec<User<'a>> {
    let services = stack.services.iter().filter_map(|spec| view.service_named(&spec.value.name));
    let users = services.map(|service| {
        let tasks: Vec<&Task> =
            view.tasks_of_service(&service.id).filter(|task| task.desired() <= TaskState::Running).collect();
        let has = |id: &str| tasks.iter().flat_map(|task| &task.files).any(|file| file.version_id == id);
        let versions = secret.versions.iter().filter(|version| has(&version.id));
        User { service, running: tasks.len(), names: versions.map(|version| version.name.as_str()).collect() }
    });
    users.filter(|user| !user.names.is_empty()).collect()
}

/// After `--erase-old`, Docker stores a version under two names. Returns the other one if more services have that.
pub fn name_in_use<'a>(secret: &'a Secret, docker_name: &str, users: &[User<'_>]) -> Option<&'a str> {
    let count = |name: &str| users.iter().filter(|user| user.has(name)).count();
    let number = secret.versions.iter().rfind(|version| version.name == docker_name)?.number;
    let names = secret.versions.iter().filter(|version| version.number == number).map(|version| version.name.as_str());
    names.max_by_key(|name| count(name)).filter(|name| count(name) > count(docker_name))
}
